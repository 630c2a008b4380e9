//! Turns a server's names, which may be any text, into identifiers.

use std::collections::HashSet;

use heck::{ToLowerCamelCase, ToShoutySnakeCase, ToUpperCamelCase};

/// Returns an identifier such as `pageCount`.
pub fn camel(name: &str) -> String {
    identifier(&name.to_lower_camel_case(), "n")
}

/// Returns an identifier such as `PageCount`.
pub fn pascal(name: &str) -> String {
    identifier(&name.to_upper_camel_case(), "N")
}

/// Returns an identifier such as `PAGE_COUNT`.
pub fn upper(name: &str) -> String {
    identifier(&name.to_shouty_snake_case(), "N")
}

fn identifier(words: &str, prefix: &str) -> String {
    let is_allowed = |letter: &char| is_letter(*letter) || letter.is_ascii_digit() || *letter == '_';
    let kept: String = words.chars().filter(is_allowed).collect();
    if kept.starts_with(is_letter) {
        kept
    } else {
        format!("{prefix}{kept}")
    }
}

/// Compilers know different versions of Unicode. All of them accept these Latin, Greek, Cyrillic, Japanese, Chinese and
/// Korean letters.
fn is_letter(letter: char) -> bool {
    letter.is_alphabetic()
        && matches!(letter, 'A'..='z' | '\u{c0}'..='\u{24f}' | '\u{386}'..='\u{3ce}' | '\u{400}'..='\u{481}'
            | '\u{3041}'..='\u{3096}' | '\u{30a1}'..='\u{30fc}' | '\u{4e00}'..='\u{9fa5}' | '\u{ac00}'..='\u{d7a3}')
}

/// Hands out identifiers that are unique within one scope.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    reserved: HashSet<String>,
    taken: HashSet<String>,
    ignores_case: bool,
}

impl Scope {
    /// Returns a scope that avoids a language's keywords and other reserved names.
    pub fn new<'a>(reserved: impl IntoIterator<Item = &'a str>) -> Self {
        Self {
            reserved: reserved.into_iter().map(str::to_owned).collect(),
            ..Self::default()
        }
    }

    /// Makes the identifiers differ in more than case, as the names of files must on Windows and macOS.
    #[must_use]
    pub fn ignoring_case(self) -> Self {
        Self {
            ignores_case: true,
            ..self
        }
    }

    /// Returns `wanted` if it is free. A reserved name gets an underscore, as in `class_`, and a name that was taken
    /// before gets a number, as in `size2`.
    pub fn take(&mut self, wanted: &str) -> String {
        let mut name = wanted.to_owned();
        if self.reserved.contains(wanted) {
            name.push('_');
        }
        let mut count = 1;
        while self.reserved.contains(&name) || !self.taken.insert(self.key(&name)) {
            count += 1;
            name = format!("{wanted}{count}");
        }
        name
    }

    /// Whether [`Scope::take`] has returned this name.
    pub fn has(&self, name: &str) -> bool {
        self.taken.contains(&self.key(name))
    }

    fn key(&self, name: &str) -> String {
        if self.ignores_case {
            name.to_uppercase()
        } else {
            name.to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_gives_an_identifier() {
        let names = ["page_count", "HTTPServer", "größe", "3d", "", "*/ \"x\\u000a", "x²"];
        assert_eq!(
            names.map(camel),
            ["pageCount", "httpServer", "größe", "n3d", "n", "xU000a", "x"]
        );
        assert_eq!([pascal("page_count"), upper("pageCount")], ["PageCount", "PAGE_COUNT"]);
    }

    #[test]
    fn a_scope_never_repeats_a_name() {
        let mut scope = Scope::new(["class", "a3"]).ignoring_case();
        let taken = ["class", "class", "a", "A", "a", "a2"].map(|name| scope.take(name));
        assert_eq!(taken, ["class_", "class2", "a", "A2", "a4", "a22"]);
    }
}
