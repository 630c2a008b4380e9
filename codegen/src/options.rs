//! The user's choices.

/// Java's keywords and literals, and the words that some of its versions restrict.
pub(crate) const JAVA_KEYWORDS: &str = "_ abstract assert boolean break byte case catch char class const continue default do \
    double else enum extends false final finally float for goto if implements import instanceof int interface long \
    native new null package private protected public return short static strictfp super switch synchronized this \
    throw throws transient true try void volatile while yield";

/// The JDK's types that generated Java mentions.
pub(crate) const JAVA_TYPES: &str = "java.io.IOException java.io.InputStream java.io.OutputStream java.lang.Boolean \
    java.lang.Double java.lang.Exception java.lang.Float java.lang.Integer java.lang.Long java.lang.Object \
    java.lang.Override java.lang.Short java.lang.String java.lang.Void java.math.BigDecimal java.time.Duration \
    java.time.Instant java.time.LocalDate java.time.LocalTime java.time.temporal.Temporal java.util.List java.util.Map \
    java.util.Set java.util.UUID";

/// Returns the names that no generated Java type may have.
pub(crate) fn java_type_names() -> impl Iterator<Item = &'static str> {
    let simple = JAVA_TYPES.split(' ').filter_map(|path| path.rsplit('.').next());
    simple.chain(["Impl", "Zhit"])
}

/// A language to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// Java 11 or newer.
    Java,
    /// TypeScript.
    TypeScript,
}

/// The names that the user chooses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The Java package of the generated file.
    pub package: Option<String>,
    /// The name of the main interface.
    pub name: String,
    /// Where to import the client from: a Java package, or a module specifier.
    pub client: Option<String>,
}

impl Options {
    /// Checks that these options give valid code in a language.
    pub fn check(&self, language: Language) -> Result<(), String> {
        let Self { package, name, client } = self;
        if !name.starts_with(|first: char| first.is_ascii_uppercase()) || !is_word(name) {
            return Err(format!(
                "cannot name the interface {name:?}: it must start with a capital letter, and have only ASCII letters, \
                 digits and underscores; use a name such as Shop"
            ));
        }
        match language {
            Language::Java if java_type_names().any(|used| used == name) => Err(format!(
                "cannot name the interface {name}: the generated code uses that name; use a name such as Shop"
            )),
            Language::Java => package.iter().chain(client).try_for_each(|one| check_package(one)),
            Language::TypeScript if package.is_some() => {
                Err("cannot put TypeScript in a package: only Java has packages; omit the package".to_owned())
            }
            Language::TypeScript if client.as_deref() == Some("") => {
                Err("cannot import the client: the module's name is empty; use a name such as ./zhit.mjs".to_owned())
            }
            Language::TypeScript => Ok(()),
        }
    }
}

fn is_word(text: &str) -> bool {
    text.starts_with(|first: char| !first.is_ascii_digit())
        && text
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
}

fn check_package(package: &str) -> Result<(), String> {
    let is_keyword = |part: &str| JAVA_KEYWORDS.split(' ').any(|keyword| keyword == part);
    match package.split('.').find(|part| !is_word(part) || is_keyword(part)) {
        None => Ok(()),
        Some(part) => Err(format!(
            "cannot use the Java package {package:?}: {part:?} is not an ASCII identifier, or is a keyword; use a name \
             such as com.example.shop"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::Language::{Java, TypeScript};
    use super::*;

    fn check(language: Language, package: Option<&str>, name: &str, client: Option<&str>) -> Result<(), String> {
        Options {
            package: package.map(str::to_owned),
            name: name.to_owned(),
            client: client.map(str::to_owned),
        }
        .check(language)
    }

    #[test]
    fn usual_options_pass() {
        assert_eq!(check(Java, Some("com.example.v2"), "Shop", Some("zhit")), Ok(()));
        assert_eq!(check(TypeScript, None, "Shop", Some("../zhit.mjs")), Ok(()));
    }

    #[test]
    fn an_error_names_the_wrong_part() {
        for (result, part) in [
            (check(Java, None, "shop", None), "\"shop\""),
            (check(TypeScript, None, "My Shop", None), "\"My Shop\""),
            (check(Java, None, "Zhit", None), "uses that name"),
            (check(Java, Some("com.native"), "Shop", None), "\"native\""),
            (check(Java, None, "Shop", Some("a..b")), "\"a..b\""),
            (check(TypeScript, Some("shop"), "Shop", None), "only Java"),
            (check(TypeScript, None, "Shop", Some("")), "empty"),
        ] {
            assert!(result.as_ref().is_err_and(|error| error.contains(part)), "{result:?}");
        }
    }
}
