//! Spells a server's types in Java, and collects the codecs and classes that they need.

use std::collections::{BTreeMap, HashMap};

use super::code::{quote, quote_all};
use super::constants::{Constant, Constants};
use crate::names::{Scope, pascal, upper, verbatim};
use crate::options::{JAVA_KEYWORDS, java_type_names};
use crate::{Description, Enum, Server, Type};

/// A constructor has room for 254 parameters, and a `long` or `double` counts twice. Larger types become `Object`.
pub(super) const MAX_FIELDS: usize = 127;

/// An enum's initialiser takes 16 bytes for each member, and a method has at most 65,535. Larger enums become `Object`.
const MAX_MEMBERS: usize = 4090;

/// Unlike keywords, these words may name anything but a type.
const RESTRICTED: [&str; 4] = ["permits", "record", "sealed", "var"];

/// A type's name is part of a file's name, which has at most 255 bytes.
const MAX_NAME_CHARS: usize = 80;

/// Where a type is used.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Place {
    /// A result or a field.
    Result,
    Argument,
    /// An argument in `later`, where handles are placeholders.
    Later,
    /// The value of a placeholder that is an argument, which may have a narrower type.
    Pending,
}

/// The Java types of the server or of a class of handles.
#[derive(Clone)]
pub(super) struct Owner {
    pub direct: String,
    pub later: String,
    pub stub: String,
    /// The class that implements `later`.
    pub planned: String,
}

/// The class for a method's optional arguments. Methods share it if all of this is equal.
#[derive(PartialEq)]
pub(super) struct Optionals {
    pub method: String,
    pub parameters: Vec<Optional>,
    /// The name of the setter for Python's `*args`.
    pub more: Option<String>,
}

#[derive(PartialEq)]
pub(super) struct Optional {
    pub name: String,
    pub setter: String,
    pub java: String,
    /// The type of a placeholder, unless `java` takes those too.
    pub pending: Option<String>,
}

pub(super) struct Spelling<'a> {
    pub description: &'a Description,
    types: Scope,
    server: Owner,
    classes: Vec<Owner>,
    /// `None` if Java has no room for the type.
    pub records: Vec<Option<String>>,
    /// `None` if Java has no room for the type.
    pub enums: Vec<Option<String>>,
    pub errors: String,
    /// The generic class for each number of items.
    pub tuples: BTreeMap<usize, String>,
    pub optionals: Vec<(String, Optionals)>,
    constants: Constants,
    codecs: HashMap<Key, String>,
    /// The records whose codecs have no value yet. They need their fields' codecs only at their first use.
    unfinished: Vec<(usize, Constant)>,
}

#[derive(PartialEq, Eq, Hash)]
enum Key {
    Value(Type),
    /// The single members of an enum or flags.
    Members(usize),
}

impl<'a> Spelling<'a> {
    pub(super) fn new(description: &'a Description, main: &str) -> Self {
        let reserved = java_type_names().chain(JAVA_KEYWORDS.split(' ')).chain(RESTRICTED);
        let mut types = Scope::new(reserved).ignoring_case();
        let main = types.take(main);
        let has_all_bits = |one: &Enum| !one.is_flags || one.members.iter().all(|member| member.number.is_some());
        let records = (description.records.iter()).map(|one| (one.fields.len() <= MAX_FIELDS).then_some(&one.name));
        let enums = (description.enums.iter())
            .map(|one| (one.members.len() <= MAX_MEMBERS && has_all_bits(one)).then_some(&one.name));
        let classes = description.classes.iter().map(|one| &one.name);
        let listed = classes.chain(records.clone().chain(enums.clone()).flatten());
        let names = types.take_all_as(listed.map(String::as_str), type_name, |name| ascii(&verbatim(name)));
        let constants = Constants::new(&names);
        let mut names = names.into_iter();
        let classes: Vec<_> = names.by_ref().take(description.classes.len()).collect();
        let records = records.map(|one| one.and_then(|_| names.next())).collect();
        let enums = enums.map(|one| one.and_then(|_| names.next())).collect();
        let errors = types.take("Errors");
        let mut owner = |direct: String| Owner {
            later: types.take(&format!("Later{direct}")),
            stub: types.take(&format!("Remote{direct}")),
            planned: types.take(&format!("Planned{direct}")),
            direct,
        };
        Self {
            description,
            server: owner(main),
            classes: classes.into_iter().map(owner).collect(),
            records,
            enums,
            errors,
            types,
            tuples: BTreeMap::new(),
            optionals: Vec::new(),
            constants,
            codecs: HashMap::new(),
            unfinished: Vec::new(),
        }
    }

    pub(super) fn owner(&self, class: Option<usize>) -> &Owner {
        class.map_or(&self.server, |index| &self.classes[index])
    }

    /// Returns the codecs, after all code that uses them has been written.
    pub(super) fn finish_codecs(&mut self) -> &Constants {
        while let Some((index, constant)) = self.unfinished.pop() {
            let java = self.records[index].clone().unwrap_or_default();
            let value = self.create(&Type::Record(index), &java);
            self.constants.define(constant, &value);
        }
        &self.constants
    }

    /// Returns the name of the class for these optional arguments. If the usual one is taken, it starts with `owner`.
    pub(super) fn optionals(&mut self, owner: &str, wanted: Optionals) -> String {
        if let Some((name, _)) = self.optionals.iter().find(|(_, known)| *known == wanted) {
            return name.clone();
        }
        let usual = type_name(&wanted.method) + "Options";
        let name = self.types.take(&if self.types.has(&usual) {
            format!("{owner}{usual}")
        } else {
            usual
        });
        self.optionals.push((name.clone(), wanted));
        name
    }

    /// Returns the substitute for a type that Java cannot express.
    fn simplified<'t>(&self, kind: &'t Type) -> &'t Type {
        let is_c = self.description.server == Server::C;
        match kind {
            Type::Uint8 => &Type::Int,
            Type::TextOrBytes if is_c => &Type::Text,
            Type::Stream if is_c => &Type::Bytes,
            Type::TextOrBytes | Type::Stream => &Type::Any,
            Type::Record(index) if self.records[*index].is_none() => &Type::Any,
            Type::Enum(index) if self.enums[*index].is_none() => &Type::Any,
            Type::Tuple(items) if items.len() > MAX_FIELDS => &Type::Any,
            other => other,
        }
    }

    /// Whether a list of this type is an array. Python would get a `long[]` as a numpy array, so it gets lists.
    fn is_packed(&self, item: &Type) -> bool {
        self.description.server == Server::C && item.is_number()
    }

    pub(super) fn java(&mut self, kind: &Type, place: Place) -> String {
        let plain = match self.simplified(kind) {
            Type::Void => "void",
            Type::Bool => "boolean",
            Type::Int16 => "short",
            Type::Int => "int",
            Type::Int64 => "long",
            Type::Float => "float",
            Type::Double => "double",
            Type::Text | Type::Path => "String",
            Type::Bytes => "byte[]",
            Type::Timedelta => "Duration",
            Type::Datetime if self.description.server == Server::C => "Instant",
            Type::Datetime => "Temporal",
            Type::Date => "LocalDate",
            Type::Time => "LocalTime",
            Type::Decimal => "BigDecimal",
            Type::Uuid => "UUID",
            Type::Optional(inner) => return self.boxed(inner, place),
            Type::List(item, _) if self.is_packed(item) && **item == Type::Uint8 => "byte[]",
            Type::List(item, _) if self.is_packed(item) => return self.java(item, place) + "[]",
            Type::List(..) => return self.generic("List", kind, place),
            Type::Set(_) => return self.generic("Set", kind, place),
            Type::Dict(..) => return self.generic("Map", kind, place),
            Type::Generator(_) if place == Place::Result => return self.generic("Zhit.Items", kind, place),
            Type::Tuple(items) => {
                let count = items.len();
                let name = self
                    .tuples
                    .entry(count)
                    .or_insert_with(|| self.types.take(&format!("Tuple{count}")))
                    .clone();
                return self.generic(&name, kind, place);
            }
            Type::Handle(class) if place == Place::Later => &self.classes[*class].later,
            Type::Handle(class) => &self.classes[*class].direct,
            Type::Record(index) => self.records[*index].as_deref().unwrap_or_default(),
            Type::Enum(index) => {
                let name = self.enums[*index].clone().unwrap_or_default();
                return if self.description.enums[*index].is_flags {
                    format!("Set<{name}>")
                } else {
                    name
                };
            }
            Type::Any | Type::Generator(_) | Type::Uint8 | Type::Range(..) | Type::TextOrBytes | Type::Stream => {
                "Object"
            }
        };
        plain.to_owned()
    }

    pub(super) fn boxed(&mut self, kind: &Type, place: Place) -> String {
        boxed(&self.java(kind, place))
    }

    fn generic(&mut self, name: &str, kind: &Type, place: Place) -> String {
        let parts: Vec<_> = kind.parts().into_iter().map(|part| self.boxed(part, place)).collect();
        if place == Place::Pending {
            format!("{name}<? extends {}>", parts.join(", ? extends "))
        } else {
            format!("{name}<{}>", parts.join(", "))
        }
    }

    /// Returns the type of a placeholder for this type, or `None` if its type in `later` already takes those.
    pub(super) fn pending(&mut self, kind: &Type) -> Option<String> {
        let java = self.boxed(kind, Place::Pending);
        (java != "Object" && !matches!(kind.required(), Type::Handle(_)))
            .then(|| format!("Zhit.Pending<? extends {java}>"))
    }

    /// Whether a value of this type may contain flags that arrive as a `Set`.
    pub(super) fn has_flags(&self, kind: &Type) -> bool {
        let is_flags = |index: usize| self.description.enums[index].is_flags && self.enums[index].is_some();
        (self.description).contains(kind, |part| matches!(part, Type::Enum(index) if is_flags(*index)))
    }

    /// Returns a constant of the type `Zhit.Codec`.
    pub(super) fn codec(&mut self, kind: &Type) -> String {
        let kind = self.simplified(kind);
        let name = match kind {
            Type::Any => "ANY",
            Type::Void => "VOID",
            Type::Bool => "BOOL",
            Type::Int16 => "SHORT",
            Type::Int => "INT",
            Type::Int64 => "LONG",
            Type::Float => "FLOAT",
            Type::Double => "DOUBLE",
            Type::Text => "TEXT",
            Type::Path => "PATH",
            Type::Time => "TIME",
            Type::Datetime if self.description.server == Server::Python => "DATETIME",
            Type::List(item, _) if self.is_packed(item) && **item == Type::Uint8 => "UINT8S",
            Type::Enum(index) if !self.description.enums[*index].is_flags => return self.members(*index),
            _ => {
                let java = self.boxed(kind, Place::Result);
                let hint = if kind.required() == kind {
                    java.replace("[]", " array")
                } else {
                    format!("optional {java}")
                };
                let declared = format!("Zhit.Codec<{java}>");
                return self.constant(Key::Value(kind.clone()), &hint, &declared, |own| {
                    own.create(kind, &java)
                });
            }
        };
        format!("Zhit.Codec.{name}")
    }

    /// Returns a constant of the type `Zhit.Members`.
    pub(super) fn members(&mut self, index: usize) -> String {
        let listed = &self.description.enums[index];
        let name = self.enums[index].clone().unwrap_or_default();
        let class = listed.class.as_deref().map_or("null".to_owned(), quote);
        let names = listed.constants().map(|member| format!(", {}", quote(&member.name)));
        let value = format!(
            "new Zhit.Members<>({class}, {name}.values(){})",
            names.collect::<String>()
        );
        self.constant(Key::Members(index), &name, &format!("Zhit.Members<{name}>"), |_| value)
    }

    fn constant(&mut self, key: Key, hint: &str, declared: &str, create: impl FnOnce(&mut Self) -> String) -> String {
        if let Some(known) = self.codecs.get(&key) {
            return known.clone();
        }
        let name = upper(&type_name(hint));
        let path = if let Key::Value(Type::Record(index)) = key {
            let bytes = 16 * self.description.records[index].fields.len();
            let (path, constant) = self.constants.declare(&name, declared, bytes, &mut self.types);
            self.unfinished.push((index, constant));
            path
        } else {
            // The codecs of its parts must be declared first. A character of its value takes at most two bytes.
            let value = create(self);
            let (path, constant) = self
                .constants
                .declare(&name, declared, 2 * value.len(), &mut self.types);
            self.constants.define(constant, &value);
            path
        };
        self.codecs.insert(key, path.clone());
        path
    }

    fn create(&mut self, kind: &Type, java: &str) -> String {
        let construct = |count: usize| {
            let fields: Vec<_> = (0..count).map(|index| format!("row.get({index})")).collect();
            format!("row -> new {java}({})", fields.join(", "))
        };
        match kind {
            Type::Optional(inner) => self.codec(inner) + ".orNull()",
            Type::List(item, _) if !self.is_packed(item) => self.codec(item) + ".list()",
            Type::Set(item) => self.codec(item) + ".set()",
            Type::Generator(item) => self.codec(item) + ".generator()",
            Type::Dict(..) => format!("Zhit.Codec.map({})", self.codecs_of(kind.parts())),
            Type::Tuple(items) => format!(
                "Zhit.Codec.tuple({}, {})",
                construct(items.len()),
                self.codecs_of(items)
            ),
            Type::Handle(class) => format!(
                "Zhit.Codec.handle({java}.class, {}::new, Impl::wrap)",
                self.classes[*class].stub
            ),
            Type::Enum(index) => {
                let bits = self.description.enums[*index]
                    .constants()
                    .map(|member| format!("{}L", member.number.unwrap_or_default()));
                format!(
                    "{}.flags({})",
                    self.members(*index),
                    bits.collect::<Vec<_>>().join(", ")
                )
            }
            Type::Record(index) => {
                let record = &self.description.records[*index];
                let marker = record
                    .marker
                    .as_ref()
                    .map_or("null, null".to_owned(), |one| quote_all([one.kind, &one.class]));
                let names = quote_all(record.fields.iter().map(|field| field.name.as_str()));
                let codecs = self.codecs_of(record.fields.iter().map(|field| &field.kind));
                format!(
                    "Zhit.Codec.record({marker}, {}, List.of({names}), () -> List.of({codecs}))",
                    construct(record.fields.len())
                )
            }
            _ => format!("Zhit.Codec.of({java}.class)"),
        }
    }

    fn codecs_of<'t>(&mut self, kinds: impl IntoIterator<Item = &'t Type>) -> String {
        kinds
            .into_iter()
            .map(|kind| self.codec(kind))
            .collect::<Vec<_>>()
            .join(", ")
    }
}

/// Returns the class of a primitive type, or any other type unchanged.
pub(super) fn boxed(java: &str) -> String {
    match java {
        "int" => "Integer".to_owned(),
        "boolean" | "short" | "long" | "float" | "double" | "void" => pascal(java),
        _ => java.to_owned(),
    }
}

fn type_name(name: &str) -> String {
    ascii(&pascal(name))
}

/// Types get ASCII names, because javac cannot create other files in the POSIX locale.
fn ascii(name: &str) -> String {
    let spell = |letter: char| {
        if letter.is_ascii() {
            letter.to_string()
        } else {
            format!("U{:04x}", u32::from(letter))
        }
    };
    let mut ascii: String = name.chars().map(spell).collect();
    ascii.truncate(MAX_NAME_CHARS);
    ascii
}
