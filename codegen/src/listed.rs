//! The JSON of `types`, as servers send it.

use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
pub(crate) struct Types {
    pub language: String,
    #[serde(default)]
    pub exact: bool,
    pub doc: Option<String>,
    pub methods: Vec<Method>,
    pub constructor: Option<Method>,
    #[serde(default)]
    pub classes: Vec<Class>,
    #[serde(default)]
    pub records: Vec<Record>,
    #[serde(default)]
    pub enums: Vec<Enum>,
    #[serde(default)]
    pub errors: Vec<Error>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Method {
    pub name: String,
    pub doc: Option<String>,
    pub class: Option<String>,
    pub parameters: Vec<Parameter>,
    pub result: String,
    pub pieces: bool,
    pub more: bool,
    pub more_keywords: bool,
}

/// A parameter, or a field of a record.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Parameter {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub accepts: Option<String>,
    pub default: Option<Value>,
    pub optional: bool,
    pub keyword: bool,
    pub positional: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Class {
    pub name: String,
    pub doc: Option<String>,
    pub bases: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    pub name: String,
    pub doc: Option<String>,
    pub fields: Vec<Parameter>,
    pub class: Option<String>,
    pub marker: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Enum {
    pub name: String,
    pub doc: Option<String>,
    pub members: Vec<Member>,
    pub flags: bool,
    pub class: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Member {
    pub name: String,
    pub value: Value,
}

impl Member {
    /// Reads a JSON integer or an `int` marker.
    pub(crate) fn number(&self) -> Option<i64> {
        let marked = || self.value["v"].as_str().filter(|_| self.value["$"] == "int");
        self.value.as_i64().or_else(|| i64::from_str_radix(marked()?, 16).ok())
    }
}

#[derive(Deserialize)]
pub(crate) struct Error {
    pub name: String,
}
