//! Reads layouts from text.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use serde::Deserialize as _;

use super::check::{InvalidValue, check};
use super::error::Source;
use super::extensions::Document;
use super::position::Positions;
use super::{LAYOUT_BYTES_MAX, Layout, anchors, kind, weight};

/// The maximum number of times that the parser may revisit an open bracket. At this limit, parsing takes less than a
/// second.
const BRACKETS_MAX: usize = 32 * LAYOUT_BYTES_MAX;

/// The names in a table, for messages.
pub fn names<T>(all: &BTreeMap<String, T>) -> String {
    all.keys().map(String::as_str).collect::<Vec<_>>().join(", ")
}

/// All layouts of a file, by cluster.
pub type Layouts = BTreeMap<String, Layout>;

/// Reads a new layout: this cluster's, or the only one in the text. Errors refer to the text as `file`.
pub fn parse(file: &str, text: &str, cluster: Option<&str>) -> Result<Layout, String> {
    choose(file, parse_all(file, text)?, cluster)
}

/// The layout of this cluster, or the only one.
pub fn choose(file: &str, mut layouts: Layouts, cluster: Option<&str>) -> Result<Layout, String> {
    let all = names(&layouts);
    match cluster {
        Some(cluster) => layouts
            .remove(cluster)
            .ok_or_else(|| format!("{file}: there is no cluster {cluster}; there are: {all}")),
        None if layouts.len() > 1 => Err(format!(
            "{file}: there are several clusters, {all}: choose one with --cluster"
        )),
        None => layouts
            .into_values()
            .next()
            .ok_or_else(|| format!("{file}: the file is empty: write at least cluster: NAME")),
    }
}

/// Reads all layouts in a text. An ambiguous value is an error.
pub fn parse_all(file: &str, text: &str) -> Result<Layouts, String> {
    parse_checked(file, text, |_| Ok(Vec::new())).map(|(layouts, _)| layouts)
}

/// Reads all layouts in a text and also runs `check_more` on each. Returns the warnings with their line and column.
pub fn parse_checked(
    file: &str,
    text: &str,
    check_more: impl Fn(&Layout) -> Result<Vec<InvalidValue>, InvalidValue>,
) -> Result<(Layouts, Vec<String>), String> {
    let source = Source {
        file,
        text,
        suffixes: &[],
    };
    if has_deep_brackets(text) {
        return Err(source.error(None, "the brackets are nested too deeply: close each of them"));
    }
    let Some(renamed) = anchors::rename_repeated(text) else {
        return parse_documents(source, check_more);
    };
    let corrected = Source {
        file,
        text: &renamed.text,
        suffixes: &renamed.suffixes,
    };
    parse_documents(corrected, &check_more).map_err(|error| {
        // The file is valid if an alias means another anchor of that name, so its author probably meant that one.
        if parse_documents(source, &check_more).is_ok() {
            format!(
                "{error}; this file repeats an anchor, and *NAME means the nearest &NAME before it: give each anchor its own name"
            )
        } else {
            error
        }
    })
}

fn parse_documents(
    source: Source<'_>,
    check_more: impl Fn(&Layout) -> Result<Vec<InvalidValue>, InvalidValue>,
) -> Result<(Layouts, Vec<String>), String> {
    let text = source.text;
    let mut layouts = Layouts::new();
    let mut doubts = Vec::new();
    // Only aliases can make a layout much larger than its text.
    if text.contains('*') {
        weight::check(source)?;
    }
    let positions = LazyCell::new(|| Positions::new(text));
    for (number, document) in serde_yaml::Deserializer::from_str(text).enumerate() {
        // An empty document, such as after a `---` at the end of the file, is not a layout.
        let layout = Option::<Document>::deserialize(document).map_err(|error| source.yaml_error(&error))?;
        let Some(Document(mut layout)) = layout else { continue };
        let describe = |(keys, cause): InvalidValue| source.error(positions.of(number, &keys), &cause);
        let warnings = check(&layout).and_then(|()| check_more(&layout)).map_err(describe)?;
        let cluster = layout.cluster.clone();
        if layouts.contains_key(&cluster) {
            let cause = format!("there are two layouts of the cluster {cluster}: remove or rename one");
            return Err(describe((vec!["cluster".to_owned()], cause)));
        }
        doubts.extend(warnings.into_iter().map(describe));
        layout.listings = layout.hosts.extract_if(.., |_, host| host.srv.is_some()).collect();
        layouts.insert(cluster, layout);
    }
    Ok((layouts, doubts))
}

/// Whether brackets are nested so deeply that the parser would need minutes, since it revisits every open bracket at
/// each comma and bracket. Only brackets after a comma, a colon or another bracket count; the others are part of a
/// string.
fn has_deep_brackets(text: &str) -> bool {
    let mut open = 0_usize;
    let mut looks = 0_usize;
    let mut before = b':';
    let mut bytes = text.bytes().filter(|byte| !byte.is_ascii_whitespace());
    bytes.any(|byte| {
        let is_nested = matches!(std::mem::replace(&mut before, byte), b'[' | b'{' | b',' | b':');
        match byte {
            b'[' | b'{' if is_nested => open += 1,
            b']' | b'}' => open = open.saturating_sub(1),
            b',' => {}
            _ => return false,
        }
        looks += open;
        looks > BRACKETS_MAX
    })
}

/// Reads all layouts in a stored text, and returns them with warnings. An ambiguous value keeps the meaning that it had
/// when it was stored, although its author may have intended another. A stored layout must open whole.
///
/// # Errors
/// If the text is invalid even with those meanings.
pub fn parse_stored(file: &str, text: &str) -> Result<(Layouts, Vec<String>), String> {
    match parse_checked(file, text, |_| Ok(Vec::new())) {
        Ok(parsed) => Ok(parsed),
        Err(doubt) => {
            let (layouts, mut warnings) = kind::as_stored(|| parse_checked(file, text, |_| Ok(Vec::new())))?;
            warnings.push(format!("{doubt}. The old meaning applies until you correct it"));
            Ok((layouts, warnings))
        }
    }
}
