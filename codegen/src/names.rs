//! Turns a server's names, which may be any text, into identifiers.

use std::collections::{HashMap, HashSet};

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

/// Returns the name itself, without the characters that an identifier cannot have.
pub fn verbatim(name: &str) -> String {
    identifier(name, if name.starts_with('_') { "" } else { "_" })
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
    /// The server's own spellings, which no other member may get.
    listed: HashSet<String>,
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

    /// Makes the identifiers differ in more than case, as the names of files must on Windows and macOS. Those that keep
    /// the server's spelling are exempt.
    #[must_use]
    pub fn ignoring_case(self) -> Self {
        Self {
            ignores_case: true,
            ..self
        }
    }

    /// Names all of a server's members in this scope, in a style such as [`camel`]. Names that are equal apart from
    /// case and underscores keep the server's spelling instead, since the style would hide which is which.
    pub fn take_all<'a>(&mut self, names: impl IntoIterator<Item = &'a str>, style: fn(&str) -> String) -> Vec<String> {
        self.take_all_as(names, style, verbatim)
    }

    /// Like [`Scope::take_all`], with another function in place of [`verbatim`].
    pub fn take_all_as<'a>(
        &mut self,
        names: impl IntoIterator<Item = &'a str>,
        style: fn(&str) -> String,
        keep: fn(&str) -> String,
    ) -> Vec<String> {
        let names: Vec<_> = names.into_iter().collect();
        let fold = |name: &str| name.replace('_', "").to_uppercase();
        let mut counts = HashMap::<_, usize>::new();
        for name in &names {
            *counts.entry(fold(name)).or_default() += 1;
            self.listed.insert((*name).to_owned());
        }
        let spell = |name: &&str| {
            if counts[&fold(name)] > 1 {
                keep(name)
            } else {
                style(name)
            }
        };
        let wanted: Vec<_> = names.iter().map(spell).collect();
        // A name that needs no change comes first, so that no other can displace it.
        let is_exact = |(name, wanted): (&&str, &String)| name == wanted && self.is_free(wanted, name);
        let exact: Vec<_> = names.iter().zip(&wanted).map(is_exact).collect();
        for (name, _) in names.iter().zip(&exact).filter(|(_, is_exact)| **is_exact) {
            self.taken.insert(self.key(name));
        }
        let all = names.into_iter().zip(wanted).zip(exact);
        all.map(|((name, wanted), is_exact)| if is_exact { wanted } else { self.take_for(&wanted, name) })
            .collect()
    }

    /// Returns `wanted` if it is free. A reserved name gets an underscore, as in `class_`, and a name that was taken
    /// before gets a number, as in `size2`.
    pub fn take(&mut self, wanted: &str) -> String {
        self.take_for(wanted, "")
    }

    fn take_for(&mut self, wanted: &str, own: &str) -> String {
        let mut name = wanted.to_owned();
        if self.reserved.contains(wanted) {
            name.push('_');
        }
        let mut count = 1;
        while !self.is_free(&name, own) {
            count += 1;
            name = format!("{wanted}{count}");
        }
        self.taken.insert(self.key(&name));
        name
    }

    /// Whether the member that the server calls `own` may have this name.
    fn is_free(&self, name: &str, own: &str) -> bool {
        !self.reserved.contains(name) && !self.has(name) && (name == own || !self.listed.contains(name))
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
    fn similar_names_keep_their_spelling() {
        let names = ["Mb", "MB", "kilo_byte", "a_b", "ab", "_ab"];
        assert_eq!(
            Scope::default().take_all(names, upper),
            ["Mb", "MB", "KILO_BYTE", "a_b", "ab", "_ab"]
        );
        let mut types = Scope::default().ignoring_case();
        assert_eq!(types.take_all(["URL", "Url"], pascal), ["URL", "Url"]);
        assert_eq!(types.take("url"), "url2");
    }

    #[test]
    fn no_member_gets_the_name_of_another() {
        let names = ["class", "class_", "class2", "a-b", "aB", "x!", "x?", "x2"];
        assert_eq!(
            Scope::new(["class"]).take_all(names, camel),
            ["class3", "class_", "class2", "aB2", "aB", "x", "x3", "x2"]
        );
        assert_eq!(Scope::default().take_all(["a-b", "AB"], pascal), ["AB2", "Ab"]);
    }

    #[test]
    fn a_scope_never_repeats_a_name() {
        let mut scope = Scope::new(["class", "a3"]).ignoring_case();
        let taken = ["class", "class", "a", "A", "a", "a2"].map(|name| scope.take(name));
        assert_eq!(taken, ["class_", "class2", "a", "A2", "a4", "a22"]);
    }
}
