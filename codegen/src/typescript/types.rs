//! Names the server's types, and returns the expressions that convert their values.

use super::spelling::{list, quote, quote_all};
use crate::names::{Scope, pascal};
use crate::{Description, Server, Type};

/// The global and exported names that generated code uses, and those that TypeScript needs for older targets.
const RESERVED: &str = "Array ArrayBuffer ArrayLike AsyncGenerator AsyncIterable BigInt BigInt64Array Buffer Date \
    DownloadOptions Float32Array Float64Array Int16Array Int32Array Integer Iterable Map Math Milliseconds Number \
    Object Partial Pending Promise ReadonlyMap ReadonlySet Record Reflect Set Symbol TypeError Uint8Array \
    Upload WeakMap WeakSet";

/// The other words that cannot name a type and a constant. Only a name that keeps the server's spelling can be one.
const LOWER_CASE: &str = "abstract any arguments as asserts await bigint boolean break case catch class const \
    continue debugger declare default delete do else enum eval export exports extends false finally for function \
    globalThis handleOf if implements import in infer instanceof interface intrinsic is keyof let never new null \
    number object package private protected public readonly require return static string super switch symbol this \
    throw true try type typeof undefined unique unknown var void while with yield zhit";

/// Where a value appears.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    /// In a result, or in a record, which has one interface for both directions.
    Result,
    /// In an argument, which may have more forms.
    Argument,
    /// In an argument inside `later`, where placeholders stand for handles.
    LaterArgument,
    /// Likewise, where any part may be a placeholder.
    ChainedArgument,
}

/// The interfaces of the server or of a class.
pub(super) struct Interfaces {
    pub(super) direct: String,
    /// For `later`. Whoever implements it gets plain values and handles as arguments.
    pub(super) later: String,
    /// Like `later`, but its methods also accept results as arguments.
    pub(super) chained: String,
}

pub(super) struct Types<'a> {
    pub(super) description: &'a Description,
    pub(super) server: Interfaces,
    pub(super) classes: Vec<Interfaces>,
    pub(super) records: Vec<String>,
    pub(super) enums: Vec<String>,
    pub(super) errors: String,
}

impl<'a> Types<'a> {
    /// The server's own names come first, so that no derived name displaces one.
    pub(super) fn new(description: &'a Description, name: &str) -> Self {
        let mut scope = Scope::new(RESERVED.split(' ').chain(LOWER_CASE.split(' ')));
        let server = scope.take(name);
        let names = (description.classes.iter().map(|one| one.name.as_str()))
            .chain(description.records.iter().map(|one| one.name.as_str()))
            .chain(description.enums.iter().map(|one| one.name.as_str()));
        let mut direct = scope.take_all(names, pascal);
        let mut records = direct.split_off(description.classes.len());
        let enums = records.split_off(description.records.len());
        let errors = scope.take(&format!("{server}Errors"));
        direct.insert(0, server);
        let later: Vec<String> = direct.iter().map(|one| scope.take(&format!("Later{one}"))).collect();
        let interfaces = |(direct, later): (String, String)| Interfaces {
            chained: scope.take(&format!("Chained{direct}")),
            direct,
            later,
        };
        let mut classes: Vec<Interfaces> = direct.into_iter().zip(later).map(interfaces).collect();
        Self {
            description,
            server: classes.remove(0),
            classes,
            records,
            enums,
            errors,
        }
    }

    pub(super) fn is_c(&self) -> bool {
        self.description.server == Server::C
    }

    /// Whether a C server returns a number for a value that no member of this enum has.
    fn may_be_number(&self, index: usize) -> bool {
        self.is_c() && !self.description.enums[index].is_flags
    }

    /// The class in which a list of these items arrives, if it is not a plain array.
    fn typed_array(&self, item: &Type) -> Option<&'static str> {
        let class = match item {
            Type::Uint8 => "Uint8Array",
            Type::Int16 => "Int16Array",
            Type::Int => "Int32Array",
            Type::Int64 => "BigInt64Array",
            Type::Float => "Float32Array",
            Type::Double => "Float64Array",
            _ => return None,
        };
        self.is_c().then_some(class)
    }

    /// Whether a value of this type has flags, whose members the server should list.
    pub(super) fn has_flags(&self, kind: &Type) -> bool {
        let is_flags = |part: &Type| matches!(part, Type::Enum(index) if self.description.enums[*index].is_flags);
        self.description.contains(kind, is_flags)
    }

    /// Whether a value of this type has records, whose undeclared fields must keep their wire form.
    pub(super) fn has_records(&self, kind: &Type) -> bool {
        self.description.contains(kind, |part| matches!(part, Type::Record(_)))
    }

    /// Returns the server's type as a `$Type`, with which generated code checks placeholders.
    pub(super) fn tag(&self, kind: &Type) -> String {
        let named = |kind: &str, name: &str| quote_all([kind, name]);
        let name = match kind {
            Type::Optional(inner) => return self.tag(inner),
            Type::Handle(index) => return named("handle", &self.classes[*index].direct),
            Type::Record(index) => return named("record", &self.records[*index]),
            Type::Enum(index) if self.description.enums[*index].is_flags => return named("flags", &self.enums[*index]),
            Type::Enum(index) => return named("enum", &self.enums[*index]),
            Type::List(..) | Type::Generator(_) => "list",
            Type::Set(_) => "set",
            Type::Dict(..) => "dict",
            Type::Tuple(_) => "tuple",
            Type::Void => "void",
            Type::Bool => "bool",
            Type::Uint8 => "uint8",
            Type::Int16 => "int16",
            Type::Int => "int",
            Type::Int64 => "int64",
            Type::Float => "float",
            Type::Double => "double",
            Type::Text => "text",
            Type::TextOrBytes => "text|bytes",
            Type::Bytes | Type::Stream => "bytes",
            Type::Timedelta => "timedelta",
            Type::Datetime => "datetime",
            other => text_marker(other).unwrap_or("any"),
        };
        let parts = kind.parts().into_iter().map(|part| self.tag(part));
        format!("[{}]", list(std::iter::once(quote(name)).chain(parts)))
    }

    pub(super) fn spell(&self, kind: &Type, position: Position) -> String {
        let plain = self.spell_without_placeholder(kind, position);
        if position != Position::ChainedArgument || matches!(kind.required(), Type::Any | Type::Handle(_)) {
            return plain;
        }
        // Any result fits the type of an argument, except for an enum that may arrive as a number.
        let may_be_number = |part: &Type| matches!(part, Type::Enum(index) if self.may_be_number(*index));
        let source = if self.description.contains(kind, may_be_number) {
            Position::Result
        } else {
            Position::Argument
        };
        format!("{plain} | Pending<{}>", self.spell(kind, source))
    }

    fn spell_without_placeholder(&self, kind: &Type, position: Position) -> String {
        let is_result = position == Position::Result;
        let part = |kind: &Type| self.spell(kind, position);
        let readonly = if is_result { "" } else { "readonly " };
        let collection = if is_result { "" } else { "Readonly" };
        match kind {
            Type::Optional(inner) => format!("{} | null", self.spell_without_placeholder(inner, position)),
            Type::Generator(item) if is_result => format!("AsyncGenerator<{}, unknown, void>", part(item)),
            Type::List(item, _) | Type::Generator(item) => {
                let array = match part(item) {
                    compound if compound.contains(' ') => format!("{readonly}({compound})[]"),
                    simple => format!("{readonly}{simple}[]"),
                };
                match self.typed_array(item) {
                    Some(class) if is_result => class.to_owned(),
                    Some(class) => format!("{class} | {array}"),
                    None => array,
                }
            }
            Type::Set(item) => format!("{collection}Set<{}>", part(item)),
            Type::Dict(key, value) => {
                let value = part(value);
                let map = format!("{collection}Map<{}, {value}>", part(key));
                match **key {
                    Type::Text => format!("Record<string, {value}>"),
                    Type::Any => format!("Record<string, {value}> | {map}"),
                    _ => map,
                }
            }
            Type::Tuple(items) => format!("{readonly}[{}]", list(items.iter().map(part))),
            Type::Handle(index) if is_result || position == Position::Argument => self.classes[*index].direct.clone(),
            Type::Handle(index) => self.classes[*index].later.clone(),
            Type::Record(index) if position == Position::ChainedArgument => {
                format!("$Chained_{}", self.records[*index])
            }
            Type::Record(index) => self.records[*index].clone(),
            Type::Enum(index) if is_result && self.may_be_number(*index) => format!("{} | number", self.enums[*index]),
            Type::Enum(index) => self.enums[*index].clone(),
            plain => self.spell_plain(plain, is_result).to_owned(),
        }
    }

    fn spell_plain(&self, kind: &Type, is_result: bool) -> &'static str {
        match kind {
            Type::Void => "void",
            Type::Bool => "boolean",
            Type::Int64 => "Integer",
            number if number.is_number() => "number",
            Type::Text | Type::Date | Type::Time | Type::Decimal | Type::Uuid | Type::Path => "string",
            Type::TextOrBytes if !is_result => "string | Uint8Array",
            Type::TextOrBytes if self.is_c() => "string",
            Type::TextOrBytes => "string | zhit.Reply",
            Type::Bytes | Type::Stream if !is_result => "Uint8Array",
            Type::Bytes => "zhit.Reply",
            Type::Timedelta => "Milliseconds",
            Type::Datetime if self.is_c() => "Date",
            Type::Datetime => "Date | string",
            _ => "unknown",
        }
    }

    /// Returns a function that checks a value from the client, and converts it to the type of a result.
    pub(super) fn reader(&self, kind: &Type) -> String {
        let of = |helper: &str, part: &Type| format!("${helper}({})", self.reader(part));
        match kind {
            Type::Optional(inner) => of("readNullable", inner),
            Type::List(item, _) => match self.typed_array(item) {
                Some(_) if **item == Type::Int64 => "$readIntegers".to_owned(),
                Some(class) => format!("$readNumbers<{class}>({class})"),
                None => of("readList", item),
            },
            Type::Set(item) => of("readSet", item),
            Type::Generator(item) => of("readGenerator", item),
            Type::Dict(key, value) => match **key {
                Type::Text => of("readObject", value),
                Type::Any => of("readObjectOrMap", value),
                _ => format!("$readMap({}, {})", self.reader(key), self.reader(value)),
            },
            Type::Tuple(items) => format!("$readTuple({})", list(items.iter().map(|item| self.reader(item)))),
            Type::Handle(index) => format!(
                "$readHandle<{0}>($Class_{0}, {1})",
                self.classes[*index].direct,
                quote(&self.description.classes[*index].name)
            ),
            Type::Record(index) => format!("$read_{}", self.records[*index]),
            Type::Enum(index) if self.may_be_number(*index) => format!("$readOrNumber($read_{})", self.enums[*index]),
            Type::Enum(index) => format!("$read_{}", self.enums[*index]),
            plain => match text_marker(plain) {
                Some(marker) => format!("$readAsText({})", quote(marker)),
                None => self.plain_reader(plain).to_owned(),
            },
        }
    }

    fn plain_reader(&self, kind: &Type) -> &'static str {
        match kind {
            Type::Void => "$readVoid",
            Type::Bool => "$readBoolean",
            Type::Int64 => "$readInteger",
            number if number.is_number() => "$readNumber",
            Type::TextOrBytes if !self.is_c() => "$readTextOrBytes",
            Type::Text | Type::TextOrBytes => "$readText",
            Type::Bytes => "$readBytes",
            Type::Timedelta => "$readDuration",
            Type::Datetime if self.is_c() => "$readDate",
            Type::Datetime => "$readDateOrText",
            _ => "$readAny",
        }
    }

    /// Returns a function that converts an argument, or `None` if the client can send it as it is.
    pub(super) fn writer(&self, kind: &Type) -> Option<String> {
        let or_any = |writer: Option<String>| writer.unwrap_or_else(|| "$writeAny".to_owned());
        let is_python = !self.is_c();
        Some(match kind {
            Type::Any => "$writeAny".to_owned(),
            Type::Int64 if is_python => "$writeInteger".to_owned(),
            Type::Double if is_python => "$writeFloat".to_owned(),
            Type::Datetime if is_python => "$writeDateOrText".to_owned(),
            Type::Timedelta => "$writeDuration".to_owned(),
            Type::Optional(inner) => format!("$writeOptional({})", self.writer(inner)?),
            Type::List(item, _) if **item == Type::Uint8 => "$writeUint8s".to_owned(),
            Type::List(item, _) | Type::Generator(item) => format!("$writeList({})", self.writer(item)?),
            Type::Set(item) => format!("$writeSet({})", self.writer(item)?),
            // A copy would lose the order that the client remembers for an object from Python.
            Type::Dict(key, value) if matches!(**key, Type::Text | Type::Any) && **value == Type::Any => return None,
            Type::Dict(key, value) => match [self.writer(key), self.writer(value)] {
                [None, None] => return None,
                writers => format!("$writeDict({})", list(writers.map(or_any))),
            },
            Type::Tuple(items) => format!(
                "$writeTuple({})",
                list(items.iter().map(|item| or_any(self.writer(item))))
            ),
            Type::Handle(_) => "$writeHandle".to_owned(),
            Type::Record(index) => format!("$write_{}", self.records[*index]),
            Type::Enum(index) if self.may_be_number(*index) => return None,
            Type::Enum(index) => format!("$write_{}", self.enums[*index]),
            plain => format!("$writeMarker({})", quote(text_marker(plain)?)),
        })
    }
}

/// Returns the expression that passes `value` through a writer. `is_optional` allows `undefined`.
pub(super) fn written(writer: Option<String>, is_optional: bool, value: String) -> String {
    match writer {
        None => value,
        Some(writer) if is_optional && !writer.starts_with("$writeOptional(") => {
            format!("$write($writeOptional({writer}), {value})")
        }
        Some(writer) => format!("$write({writer}, {value})"),
    }
}

/// The marker of a Python type that JavaScript knows only as text.
const fn text_marker(kind: &Type) -> Option<&'static str> {
    Some(match kind {
        Type::Date => "date",
        Type::Time => "time",
        Type::Decimal => "decimal",
        Type::Uuid => "uuid",
        Type::Path => "path",
        _ => return None,
    })
}
