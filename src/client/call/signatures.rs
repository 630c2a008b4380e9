//! Adds the types of a Python class to its signatures, in the notation of C servers:
//! `repeat(text word, int64 times=...) -> text[]`.

use std::collections::{HashMap, HashSet};

use super::document::Value;

/// These say no more than a missing annotation.
const UNKNOWN: [&str; 2] = ["any", "generator<any>"];

/// Follows the signature of a method whose output `--into` receives.
const STREAMS: &str = " (streams its output)";

/// The `types` of a reply to `list`. Whatever is missing or invalid there leaves a signature unchanged.
#[derive(Default)]
pub(super) struct Types<'a> {
    /// By class and name. The class of the instance is empty.
    methods: HashMap<(String, String), Value<'a>>,
    bases: HashMap<String, Vec<String>>,
    /// Two classes can have the same name. Only the first keeps it in `types`.
    described: HashSet<String>,
}

impl<'a> Types<'a> {
    pub(super) fn of(reply: Value<'a>) -> Self {
        let is_python = |types: &Value<'_>| text_of(*types, "language").as_deref() == Some("python");
        let Some(types) = reply.get("types").filter(is_python) else {
            return Self::default();
        };
        let methods = items_of(types, "methods").filter_map(|method| {
            Some((
                (text_of(method, "class").unwrap_or_default(), text_of(method, "name")?),
                method,
            ))
        });
        let bases = items_of(types, "classes").filter_map(|class| {
            Some((
                text_of(class, "name")?,
                items_of(class, "bases").filter_map(text).collect(),
            ))
        });
        Self {
            methods: methods.collect(),
            bases: bases.collect(),
            described: HashSet::new(),
        }
    }

    /// Returns a signature such as `Note.add(word, times=...)` with its types.
    pub(super) fn add_to(&mut self, signature: &str) -> Option<String> {
        let (full_name, parameters) = signature.strip_suffix(')')?.split_once('(')?;
        let (class, name) = full_name.split_once('.').unwrap_or(("", full_name));
        let method = self.find(class, name)?;
        if !self.described.insert(full_name.to_owned()) {
            return None;
        }
        let types: HashMap<_, _> = items_of(method, "parameters")
            .filter_map(|parameter| Some((text_of(parameter, "name")?, known_type(parameter, "type")?)))
            .collect();
        let parameters = parameters
            .split(", ")
            .map(|parameter| match types.get(parameter.trim_end_matches("=...")) {
                Some(kind) => format!("{kind} {parameter}"),
                None => parameter.to_owned(),
            });
        let parameters = parameters.collect::<Vec<_>>().join(", ");
        let result = known_type(method, "result").map_or_else(String::new, |kind| format!(" -> {kind}"));
        let output = if method.is_set("pieces") { STREAMS } else { "" };
        Some(format!("{full_name}({parameters}){result}{output}"))
    }

    /// Finds a method in the class or its bases. If several bases offer one, only Python knows which it uses.
    fn find(&self, class: &str, name: &str) -> Option<Value<'a>> {
        let (mut classes, mut seen, mut found) = (vec![class], HashSet::new(), Vec::new());
        while let Some(class) = classes.pop() {
            if let Some(method) = self.methods.get(&(class.to_owned(), name.to_owned())) {
                found.push(*method);
            } else if let Some(bases) = self.bases.get(class) {
                classes.extend(bases.iter().map(String::as_str).filter(|base| seen.insert(*base)));
            }
        }
        if found.len() == 1 { found.pop() } else { None }
    }
}

fn text(value: Value<'_>) -> Option<String> {
    Some(String::from_utf8_lossy(&value.text()?).into_owned())
}

fn text_of(object: Value<'_>, key: &str) -> Option<String> {
    text(object.get(key)?)
}

fn known_type(object: Value<'_>, key: &str) -> Option<String> {
    text_of(object, key).filter(|kind| !UNKNOWN.contains(&kind.as_str()))
}

fn items_of<'a>(object: Value<'a>, key: &str) -> impl Iterator<Item = Value<'a>> + use<'a> {
    object.get(key).and_then(Value::items).into_iter().flatten()
}
