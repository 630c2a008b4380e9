//! The constants that hold the codecs.
//!
//! A class's initialiser has at most 65,535 bytes, so the codecs that don't fit into `Impl` go into further classes.
//! Each one initialises only from those declared before it, so the classes never wait for each other.

use super::code::Code;
use crate::names::Scope;

/// The estimated bytes of one initialiser. A single codec may exceed this, because its estimate is generous.
const MAX_BYTES: usize = 50_000;

/// The bytes that even the simplest codec may take.
const CODEC_BYTES: usize = 50;

/// A declaration that still needs its value.
#[derive(Clone, Copy)]
pub(super) struct Constant {
    class: usize,
    field: usize,
}

#[derive(Default)]
struct Class {
    /// `None` for `Impl` itself.
    name: Option<String>,
    fields: Vec<String>,
    bytes: usize,
}

pub(super) struct Constants {
    names: Scope,
    classes: Vec<Class>,
}

impl Constants {
    /// No constant will hide one of these types.
    pub(super) fn new(types: &[String]) -> Self {
        Self {
            names: Scope::new(types.iter().map(String::as_str)),
            classes: vec![Class::default()],
        }
    }

    /// Adds a constant whose value takes this many bytes to compute, and returns its qualified name.
    pub(super) fn declare(&mut self, hint: &str, java: &str, bytes: usize, types: &mut Scope) -> (String, Constant) {
        if self.classes.last().is_some_and(|last| last.bytes + bytes > MAX_BYTES) {
            self.classes.push(Class {
                name: Some(types.take("Codecs")),
                ..Class::default()
            });
        }
        let (name, index) = (self.names.take(&format!("{hint}_TYPE")), self.classes.len() - 1);
        let class = &mut self.classes[index];
        let constant = Constant {
            class: index,
            field: class.fields.len(),
        };
        class.fields.push(format!("private static final {java} {name}"));
        class.bytes += CODEC_BYTES + bytes;
        let nested = class.name.as_ref().map_or_default(|own| format!("{own}."));
        (format!("Impl.{nested}{name}"), constant)
    }

    pub(super) fn define(&mut self, constant: Constant, value: &str) {
        self.classes[constant.class].fields[constant.field].extend([" = ", value, ";"]);
    }

    /// Writes the members of `Impl`.
    pub(super) fn write(&self, code: &mut Code) {
        for class in &self.classes {
            if let Some(name) = &class.name {
                code.open(&format!("private static final class {name}"));
            }
            class.fields.iter().for_each(|field| code.line(field));
            if class.name.is_some() {
                code.close();
            }
            code.gap();
        }
    }
}
