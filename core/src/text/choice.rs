//! Options that have a few named values, on the command line and in layouts.

use super::quoted;

/// The maximum number of typos in a word for which zhit suggests a correction.
const TYPOS_MAX: usize = 3;

/// The known word that is most similar, if it is similar enough for a suggestion.
pub fn nearest<'a>(typed: &str, known: &[&'a str]) -> Option<&'a str> {
    let distance = |word: &&str| strsim::damerau_levenshtein(typed, word);
    let nearest = known.iter().copied().min_by_key(distance);
    nearest.filter(|word| distance(word) <= TYPOS_MAX.min(typed.len() / 3))
}

/// Whether a single typo turns `known` into `typed`. Such a word is worth suggesting even if `typed` has a meaning
/// elsewhere.
pub fn is_one_typo_from(typed: &str, known: &str) -> bool {
    strsim::damerau_levenshtein(typed, known) == 1
}

/// A type with a few named values.
pub trait Choice: Copy + PartialEq + Send + Sync + 'static {
    /// Each value with its name and a short description. The description is empty if the name suffices.
    const ALL: &'static [(Self, &'static str, &'static str)];

    /// The name of this value.
    fn name(self) -> &'static str {
        let named = Self::ALL.iter().find(|(value, ..)| *value == self);
        named.map_or("", |(_, name, _)| name)
    }

    /// The description of this value.
    fn help(self) -> &'static str {
        let named = Self::ALL.iter().find(|(value, ..)| *value == self);
        named.map_or("", |(.., help)| help)
    }

    /// The value with this name.
    ///
    /// # Errors
    /// A message that lists the valid names.
    fn named(text: &str) -> Result<Self, String> {
        let named = Self::ALL.iter().find(|(_, name, _)| name.eq_ignore_ascii_case(text));
        named.map(|(value, ..)| *value).ok_or_else(|| {
            let names: Vec<&str> = Self::ALL.iter().map(|(_, name, _)| *name).collect();
            format!("there is no {}; there are: {}", quoted(text), names.join(", "))
        })
    }
}
