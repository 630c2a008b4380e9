//! Spells the server's names as strings and property keys.
//!
//! Methods, parameters and fields keep the server's spelling, so that they match its manual and its errors.

use std::collections::HashSet;
use std::fmt::Write as _;

/// Every object seems to have these members, and JavaScript calls some of them by itself.
const INHERITED: &str = "__defineGetter__ __defineSetter__ __lookupGetter__ __lookupSetter__ __proto__ constructor \
    hasOwnProperty isPrototypeOf propertyIsEnumerable toLocaleString toString valueOf";

/// `await` and `JSON.stringify` would call these methods.
pub(super) const PROTOCOLS: &[&str] = &["then", "toJSON"];

/// Returns a string literal in ASCII, without `$`.
pub(super) fn quote(text: &str) -> String {
    let mut literal = String::from('"');
    for unit in text.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') if !b"\"\\$".contains(&byte) => literal.push(byte.into()),
            _ => write!(literal, "\\u{unit:04x}").expect("a string takes any text"),
        }
    }
    literal + "\""
}

/// Returns an array of string literals.
pub(super) fn quote_all<'a>(texts: impl IntoIterator<Item = &'a str>) -> String {
    format!("[{}]", list(texts.into_iter().map(quote)))
}

pub(super) fn list(items: impl IntoIterator<Item = String>) -> String {
    items.into_iter().collect::<Vec<_>>().join(", ")
}

/// Returns an object literal with these keys and expressions.
pub(super) fn object<'a>(entries: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let entries = entries
        .into_iter()
        .map(|(name, value)| format!("{}: {value}", key(name)));
    match list(entries) {
        none if none.is_empty() => "{}".to_owned(),
        entries => format!("{{ {entries} }}"),
    }
}

/// Returns a head, and these members on indented lines in braces.
pub(super) fn block(head: &str, members: impl IntoIterator<Item = String>) -> String {
    let mut code = format!("{head} {{\n");
    for line in members.into_iter().collect::<Vec<_>>().join("\n").lines() {
        code.extend(["  ", line, "\n"]);
    }
    code + "}"
}

/// Returns a declaration with its doc string. Markdown's entities replace what would end the comment or start a tag or
/// a directive, such as `@ts-ignore` or `#__PURE__`, so an editor still shows the original text.
pub(super) fn documented(doc: Option<&str>, code: &str) -> String {
    let Some(doc) = doc else { return code.to_owned() };
    let text = (doc.replace("&#", "&amp;#").replace("#_", "&#35;_"))
        .replace("/#", "/&#35;")
        .replace('@', "&#64;")
        .replace("*/", "*&#47;")
        .replace("/*", "&#47;*");
    if !text.contains('\n') {
        return format!("/** {text} */\n{code}");
    }
    let lines: Vec<String> = text
        .lines()
        .map(|line| format!(" * {line}").trim_end().to_owned())
        .collect();
    format!("/**\n{}\n */\n{code}", lines.join("\n"))
}

/// Returns the name as the key of an object literal, an interface or a class.
pub(super) fn key(name: &str) -> String {
    match name {
        // Any other spelling would set the prototype.
        "__proto__" => format!("[{}]", quote(name)),
        // An interface would declare a constructor.
        "new" => quote(name),
        _ if is_identifier(name) => name.to_owned(),
        _ => quote(name),
    }
}

/// Returns the expression that reads a property.
pub(super) fn property(object: &str, name: &str) -> String {
    if is_identifier(name) {
        format!("{object}.{name}")
    } else {
        format!("{object}[{}]", quote(name))
    }
}

fn is_identifier(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
}

/// Names the members of one object. A name that is special in JavaScript gets underscores until it is free.
pub(super) struct Members {
    taken: HashSet<String>,
    reserved: &'static [&'static str],
}

impl Members {
    pub(super) fn new<'a>(names: impl IntoIterator<Item = &'a str>, reserved: &'static [&'static str]) -> Self {
        let taken = names.into_iter().map(str::to_owned).collect();
        Self { taken, reserved }
    }

    /// Names one of the members that the server has listed.
    pub(super) fn listed(&mut self, name: &str) -> String {
        if self.reserved.contains(&name) || INHERITED.split(' ').any(|inherited| inherited == name) {
            self.added(name)
        } else {
            name.to_owned()
        }
    }

    /// Names a further member, which never takes a listed one's name.
    pub(super) fn added(&mut self, wanted: &str) -> String {
        let mut name = wanted.to_owned();
        while !self.taken.insert(name.clone()) {
            name.push('_');
        }
        name
    }
}

/// Names the fields of a record, or the members of flags.
pub(super) fn field_names<'a>(names: impl Iterator<Item = &'a str> + Clone) -> Vec<String> {
    let mut members = Members::new(names.clone(), &[]);
    names.map(|name| members.listed(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_literal_has_only_harmless_characters() {
        assert_eq!(
            quote("a\"\\u${\n\u{2028}😀"),
            r#""a\u0022\u005cu\u0024{\u000a\u2028\ud83d\ude00""#
        );
    }

    #[test]
    fn a_doc_string_stays_text() {
        assert_eq!(documented(Some("Costs $5."), "x"), "/** Costs $5. */\nx");
        assert_eq!(
            documented(Some("/*/ &#64;\n\n/ //# #__PURE__\n@ts-ignore"), "x"),
            "/**\n * &#47;*&#47; &amp;#64;\n *\n * / //&#35; &#35;__PURE__\n * &#64;ts-ignore\n */\nx"
        );
    }

    #[test]
    fn a_special_name_never_displaces_an_ordinary_one() {
        let names = ["then", "then_", "constructor", "class"];
        let mut members = Members::new(names, PROTOCOLS);
        assert_eq!(
            names.map(|name| members.listed(name)),
            ["then__", "then_", "constructor_", "class"]
        );
        assert_eq!(members.added("class"), "class_");
    }
}
