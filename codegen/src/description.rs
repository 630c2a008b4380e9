//! A server's methods and types, checked and resolved.

use std::cell::LazyCell;
use std::collections::{HashMap, HashSet};

use serde::Deserialize;
use serde_json::Value;

use crate::listed;
use crate::method::{Accepted, Method, Parameter, Passing};
use crate::types::{Declared, MAX_DEPTH, Type};

/// Limits the time for the search for cycles among bases, because a worker parses the lists of untrusted servers. It
/// suffices for 100,000 classes that are ten levels deep.
const MAX_INHERITANCE_STEPS: usize = 2_000_000;

/// A server's methods and types, in the server's order. Names are unique within each list, and may be any text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// The language of the server.
    pub server: Server,
    /// Whether the list says what each argument really accepts. Needed by: 0.18.0, which omits [`Accepted`] in C++.
    pub is_exact: bool,
    /// The doc string of the served class. It is never blank, and has no control characters except line feeds between
    /// its lines, and none that change the direction of text. Each language must still escape its own syntax.
    pub doc: Option<String>,
    /// The parameters of `open`, if a Python server lists them.
    pub constructor: Option<Method>,
    /// The methods of the server itself.
    pub methods: Vec<Method>,
    /// The classes of handles.
    pub classes: Vec<Class>,
    /// Structs, dataclasses, named tuples and typed dicts. They may be recursive.
    pub records: Vec<Record>,
    /// Enums and flags.
    pub enums: Vec<Enum>,
    /// The errors that a C server declares, without the prefix `native:`.
    pub errors: Vec<String>,
}

/// The language of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    /// C or C++, which checks and converts arguments.
    C,
    /// Python, which does neither, so each argument must arrive as its declared type.
    Python,
}

/// A class of handles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Class {
    /// The server's name for it.
    pub name: String,
    /// Its doc string, in the form of [`Description::doc`].
    pub doc: Option<String>,
    /// The indices of its direct bases. They form no cycle.
    pub bases: Vec<usize>,
    /// The methods that it declares itself. One may hide an inherited method with other parameters or another result.
    pub methods: Vec<Method>,
}

/// A record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The server's name for it.
    pub name: String,
    /// Its doc string, in the form of [`Description::doc`].
    pub doc: Option<String>,
    /// Its fields.
    pub fields: Vec<Field>,
    /// The marker in which it travels, or `None` for a plain object.
    pub marker: Option<Marker>,
}

/// The marker of a Python record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The key `$`: `dataclass` or `namedtuple`.
    pub kind: &'static str,
    /// The key `class`, such as `shop:Item`.
    pub class: String,
}

/// A field of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// The server's name for it.
    pub name: String,
    /// Its type.
    pub kind: Type,
    /// Whether a C server lets a caller omit it, because it may be null or has a default.
    pub is_optional: bool,
    /// The narrower type that a C++ server accepts, if it differs from `kind`.
    pub accepted: Option<Accepted>,
}

/// An enum, or the bits of flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enum {
    /// The server's name for it.
    pub name: String,
    /// Its doc string, in the form of [`Description::doc`].
    pub doc: Option<String>,
    /// Its members. Several may have the same number.
    pub members: Vec<Member>,
    /// Whether a value combines members.
    pub is_flags: bool,
    /// The key `class` of its marker in Python, such as `shop:Color`.
    pub class: Option<String>,
}

/// A member of an enum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The server's name for it.
    pub name: String,
    /// Its number, unless that is missing or out of range.
    pub number: Option<i64>,
}

impl Enum {
    /// Returns the member that the server names when it returns this one's number.
    pub fn canonical<'a>(&'a self, member: &'a Member) -> &'a Member {
        let first = self
            .members
            .iter()
            .find(|other| other.number.is_some() && other.number == member.number);
        first.unwrap_or(member)
    }

    /// Returns the members that are not aliases of earlier ones.
    pub fn constants(&self) -> impl Iterator<Item = &Member> {
        let mut seen = HashSet::new();
        (self.members.iter()).filter(move |member| member.number.is_none_or(|number| seen.insert(number)))
    }
}

impl Description {
    /// Reads the value of the key `types`.
    pub fn parse(types: &Value) -> Result<Self, String> {
        let invalid = |cause: String| format!("cannot read the server's types: {cause}");
        let listed = listed::Types::deserialize(types).map_err(|error| invalid(error.to_string()))?;
        let server = match listed.language.as_str() {
            "c" => Server::C,
            "python" => Server::Python,
            other => return Err(invalid(format!("the language {other:?} is unknown; upgrade zhit"))),
        };
        let owners = listed.methods.iter().filter_map(|one| one.class.as_ref());
        let classes = unique(listed.classes.iter().map(|one| &one.name).chain(owners), |name| name);
        let records = unique(&listed.records, |one| &one.name);
        let enums = unique(&listed.enums, |one| &one.name);
        // Among namesakes, the last entry wins.
        let names: HashMap<&str, Type> = (enums.iter().map(|one| &one.name).zip((0..).map(Type::Enum)))
            .chain(records.iter().map(|one| &one.name).zip((0..).map(Type::Record)))
            .chain(classes.iter().copied().zip((0..).map(Type::Handle)))
            .map(|(name, kind)| (name.as_str(), kind))
            .collect();
        let declared = |name: &str| names.get(name).cloned();
        let reader = Reader {
            server,
            declared: &declared,
        };
        let mut owned: HashMap<Option<&String>, Vec<&listed::Method>> = HashMap::new();
        for method in &listed.methods {
            owned.entry(method.class.as_ref()).or_default().push(method);
        }
        let methods = |class: Option<usize>| -> Result<Vec<Method>, String> {
            let own = owned.get(&class.map(|index| classes[index])).into_iter().flatten();
            unique(own.copied(), |one| &one.name)
                .into_iter()
                .map(|one| reader.method(one, class))
                .collect()
        };
        // The listed classes come first among `classes`.
        let documented = unique(&listed.classes, |one| &one.name);
        let class = |index: usize| {
            methods(Some(index)).map(|methods| Class {
                name: classes[index].clone(),
                doc: documented.get(index).and_then(|one| read_doc(one.doc.as_deref())),
                bases: Vec::new(),
                methods,
            })
        };
        let constructor = listed.constructor.as_ref().map(|one| reader.method(one, None));
        let mut description = Self {
            server,
            is_exact: listed.exact || server == Server::Python,
            doc: read_doc(listed.doc.as_deref()),
            constructor: constructor.transpose()?,
            methods: methods(None)?,
            classes: (0..classes.len()).map(class).collect::<Result<_, _>>()?,
            records: records.iter().map(|one| reader.record(one)).collect::<Result<_, _>>()?,
            enums: enums.iter().copied().map(read_enum).collect(),
            errors: unique(&listed.errors, |one| &one.name)
                .iter()
                .map(|one| one.name.clone())
                .collect(),
        };
        description.add_bases(&listed.classes, &declared).map_err(invalid)?;
        Ok(description)
    }

    /// Skips each base that would close a cycle.
    fn add_bases(&mut self, listed: &[listed::Class], declared: Declared) -> Result<(), String> {
        let (mut steps, mut seen) = (0, HashSet::new());
        for one in listed {
            for base in &one.bases {
                if let (Some(Type::Handle(class)), Some(Type::Handle(base))) = (declared(&one.name), declared(base))
                    && seen.insert((class, base))
                {
                    let lineage = self.lineage(base);
                    steps += self.links_among(&lineage);
                    if steps > MAX_INHERITANCE_STEPS {
                        return Err("its classes have too many ancestors; declare fewer bases".to_owned());
                    }
                    if !lineage.contains(&class) {
                        self.classes[class].bases.push(base);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the number of steps that it took to find this lineage.
    pub(crate) fn links_among(&self, lineage: &[usize]) -> usize {
        lineage.iter().map(|class| 1 + self.classes[*class].bases.len()).sum()
    }

    /// Returns a class and then each of its ancestors once, depth first.
    pub fn lineage(&self, class: usize) -> Vec<usize> {
        let (mut found, mut seen, mut waiting) = (Vec::new(), HashSet::new(), vec![class]);
        while let Some(next) = waiting.pop() {
            if seen.insert(next) {
                found.push(next);
                waiting.extend(self.classes[next].bases.iter().rev());
            }
        }
        found
    }

    /// Whether `class` is `base` or derives from it.
    pub fn is_a(&self, class: usize, base: usize) -> bool {
        self.lineage(class).contains(&base)
    }

    /// Returns the classes that the name in a handle identifies. Python numbers types with the same name from 2, but
    /// their handles have no numbers.
    pub fn recognisable_classes(&self) -> impl Iterator<Item = usize> {
        let may_have_namesake = |name: &str| {
            let mut names = (self.classes.iter().map(|one| &one.name))
                .chain(self.records.iter().map(|one| &one.name))
                .chain(self.enums.iter().map(|one| &one.name));
            self.server == Server::Python && names.any(|other| other.strip_suffix('2') == Some(name))
        };
        (0..self.classes.len()).filter(move |class| !may_have_namesake(&self.classes[*class].name))
    }

    /// Returns the methods that a handle of this class runs, including inherited ones. A class's method hides those of
    /// its ancestors, and among unrelated bases the first one wins.
    pub fn methods_of(&self, class: usize) -> Vec<&Method> {
        let (mut found, mut places) = (Vec::<(usize, &Method)>::new(), HashMap::new());
        for owner in self.lineage(class) {
            let ancestors = LazyCell::new(|| self.lineage(owner).into_iter().collect::<HashSet<_>>());
            for method in &self.classes[owner].methods {
                let place = *places.entry(&method.name).or_insert(found.len());
                match found.get_mut(place) {
                    Some(hidden) if ancestors.contains(&hidden.0) => *hidden = (owner, method),
                    Some(_) => {}
                    None => found.push((owner, method)),
                }
            }
        }
        found.into_iter().map(|(_, method)| method).collect()
    }

    /// Whether a type, one of its parts or a field of one of its records passes a test.
    pub fn contains(&self, kind: &Type, test: impl Fn(&Type) -> bool) -> bool {
        let (mut seen, mut waiting) = (HashSet::new(), vec![kind]);
        while let Some(next) = waiting.pop() {
            if test(next) {
                return true;
            }
            match next {
                Type::Record(index) if seen.insert(index) => {
                    waiting.extend(self.records[*index].fields.iter().map(|field| &field.kind));
                }
                _ => waiting.extend(next.parts()),
            }
        }
        false
    }

    /// Whether the caller can download a method's output: a C server's pieces, or the bytes that Python yields.
    pub fn can_download(&self, method: &Method) -> bool {
        let may_yield_bytes =
            matches!(&method.result, Type::Generator(item) if matches!(**item, Type::Bytes | Type::Any));
        method.sends_pieces || (self.server == Server::Python && may_yield_bytes)
    }

    /// Whether `later` offers a method. Its one request has no room for uploads, downloads or generators.
    pub fn can_run_later(&self, method: &Method) -> bool {
        method.upload().is_none()
            && !method.sends_pieces
            && !self.contains(&method.result, |kind| matches!(kind, Type::Generator(_)))
    }
}

/// Keeps the first item with each name.
fn unique<'a, T>(items: impl IntoIterator<Item = &'a T>, name: impl Fn(&'a T) -> &'a String) -> Vec<&'a T> {
    let mut seen = HashSet::new();
    items.into_iter().filter(|item| seen.insert(name(item))).collect()
}

/// Spells out the characters that could end a comment, or make the code around it look different than it is.
fn read_doc(doc: Option<&str>) -> Option<String> {
    let spell = |letter: char| match letter {
        '\t' => "    ".to_owned(),
        '\0'..='\u{1f}'
        | '\u{7f}'..='\u{9f}'
        | '\u{61c}'
        | '\u{200e}'
        | '\u{200f}'
        | '\u{2028}'..='\u{202e}'
        | '\u{2066}'..='\u{2069}'
        | '\u{feff}' => format!("U+{:04X}", u32::from(letter)),
        _ => letter.to_string(),
    };
    let lines = doc?.trim().lines();
    let lines: Vec<String> = lines.map(|line| line.trim_end().chars().map(spell).collect()).collect();
    (!lines.is_empty()).then(|| lines.join("\n"))
}

fn read_enum(listed: &listed::Enum) -> Enum {
    let member = |one: &listed::Member| Member {
        name: one.name.clone(),
        number: one.number(),
    };
    Enum {
        name: listed.name.clone(),
        doc: read_doc(listed.doc.as_deref()),
        members: unique(&listed.members, |one| &one.name)
            .into_iter()
            .map(member)
            .collect(),
        is_flags: listed.flags,
        class: listed.class.clone(),
    }
}

/// Reads the items that mention types.
struct Reader<'a> {
    server: Server,
    declared: Declared<'a>,
}

impl Reader<'_> {
    fn method(&self, listed: &listed::Method, class: Option<usize>) -> Result<Method, String> {
        let parameter = |one: &listed::Parameter| {
            let Field {
                name,
                kind,
                is_optional,
                accepted,
            } = self.field(&listed.name, one)?;
            let passing = match (one.positional, one.keyword) {
                (true, _) => Passing::Position,
                (false, true) => Passing::Keyword,
                (false, false) => Passing::Name,
            };
            Ok(Parameter {
                name,
                kind,
                is_optional,
                passing,
                accepted,
            })
        };
        Ok(Method {
            name: listed.name.clone(),
            doc: read_doc(listed.doc.as_deref()),
            class,
            parameters: unique(&listed.parameters, |one| &one.name)
                .into_iter()
                .map(parameter)
                .collect::<Result<_, String>>()?,
            result: if listed.result == "void" {
                Type::Void
            } else {
                self.kind(&listed.name, &listed.result)?
            },
            sends_pieces: listed.pieces,
            takes_more: listed.more,
            takes_more_keywords: listed.more_keywords,
        })
    }

    fn record(&self, listed: &listed::Record) -> Result<Record, String> {
        let kind = ["dataclass", "namedtuple"]
            .into_iter()
            .find(|kind| *kind == listed.marker);
        Ok(Record {
            name: listed.name.clone(),
            doc: read_doc(listed.doc.as_deref()),
            fields: unique(&listed.fields, |one| &one.name)
                .into_iter()
                .map(|one| self.field(&listed.name, one))
                .collect::<Result<_, _>>()?,
            marker: kind
                .zip(listed.class.clone())
                .map(|(kind, class)| Marker { kind, class }),
        })
    }

    fn field(&self, owner: &str, listed: &listed::Parameter) -> Result<Field, String> {
        let read = |text: &str| {
            let may_be_missing = self.server == Server::C && text.ends_with('?');
            self.kind(owner, text).map(|kind| Accepted {
                kind,
                is_optional: listed.optional || listed.default.is_some() || may_be_missing,
            })
        };
        let Accepted { kind, is_optional } = read(&listed.kind)?;
        Ok(Field {
            name: listed.name.clone(),
            kind,
            is_optional,
            accepted: listed.accepts.as_deref().map(read).transpose()?,
        })
    }

    fn kind(&self, owner: &str, text: &str) -> Result<Type, String> {
        Type::parse(text, self.declared).ok_or_else(|| {
            format!(
                "cannot read the types of {owner:?}: one of its types is nested more than {MAX_DEPTH} deep (DEPTH); \
                 simplify that type"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_c_lets_a_caller_omit_a_nullable_parameter() {
        let parameters = json!([
            {"name": "a", "type": "int?"}, {"name": "b", "type": "int", "default": 0},
            {"name": "c", "type": "int", "optional": true}, {"name": "d", "type": "int"},
        ]);
        for (language, expected) in [("c", [true, true, true, false]), ("python", [false, true, true, false])] {
            let types = json!({"language": language, "methods": [{"name": "f", "parameters": parameters}]});
            let method = Description::parse(&types).unwrap().methods.remove(0);
            assert_eq!(
                method.parameters.iter().map(|one| one.is_optional).collect::<Vec<_>>(),
                expected
            );
        }
    }

    #[test]
    fn the_most_derived_method_wins_and_cycles_are_cut() {
        let types = json!({
            "language": "c",
            "methods": [{"name": "f", "class": "Top"}, {"name": "f", "class": "Right"}],
            "classes": [
                {"name": "Bottom", "bases": ["Left", "Right", "Missing"]}, {"name": "Left", "bases": ["Top"]},
                {"name": "Right", "bases": ["Top"]}, {"name": "Top", "bases": ["Bottom", "Top"]},
            ],
        });
        let description = Description::parse(&types).unwrap();
        assert_eq!(description.lineage(0), [0, 1, 3, 2]);
        assert_eq!(description.lineage(3), [3]);
        assert_eq!(description.methods_of(0), [&description.classes[2].methods[0]]);
    }

    #[test]
    fn a_python_class_with_a_namesake_is_not_recognisable() {
        let classes = ["Doc", "Doc3", "Sha", "Sha256", "Page", "Page2"].map(|name| json!({"name": name}));
        for (language, expected) in [("python", vec![1, 2, 3, 5]), ("c", vec![0, 1, 2, 3, 4, 5])] {
            let types = json!({"language": language, "methods": [], "classes": classes, "records": [{"name": "Doc2"}]});
            let description = Description::parse(&types).unwrap();
            assert_eq!(description.recognisable_classes().collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn later_offers_no_upload_download_or_generator() {
        let types = json!({
            "language": "python",
            "methods": [
                {"name": "plain", "result": "Tree"}, {"name": "nested", "result": "Lazy[]"}, {"name": "down", "pieces": true},
                {"name": "up", "parameters": [{"name": "file", "type": "stream?"}]},
            ],
            "records": [
                {"name": "Tree", "fields": [{"name": "children", "type": "Tree[]"}]},
                {"name": "Lazy", "fields": [{"name": "items", "type": "generator<int>"}]},
            ],
        });
        let description = Description::parse(&types).unwrap();
        let offered: Vec<_> = description
            .methods
            .iter()
            .map(|one| description.can_run_later(one))
            .collect();
        assert_eq!(offered, [true, false, false, false]);
    }

    #[test]
    fn a_type_that_is_nested_too_deeply_is_an_error() {
        let parse = |depth: usize| {
            let result = format!("int{}", "[]".repeat(depth));
            Description::parse(&json!({"language": "c", "methods": [{"name": "deep", "result": result}]}))
        };
        assert!(parse(MAX_DEPTH).is_ok());
        let error = parse(MAX_DEPTH + 1).unwrap_err();
        assert!(error.contains("\"deep\": one of its types is nested"), "{error}");
    }

    #[test]
    fn a_doc_string_has_only_visible_characters() {
        let methods = json!([{"name": "f", "doc": "\na\u{202e}b\r\n\n\tc\rd\u{2028}e\0 \n"}]);
        let description = Description::parse(&json!({"language": "python", "doc": " \n", "methods": methods})).unwrap();
        assert_eq!(description.doc, None);
        assert_eq!(
            description.methods[0].doc.as_deref(),
            Some("aU+202Eb\n\n    cU+000DdU+2028eU+0000")
        );
    }

    #[test]
    fn members_keep_numbers_beyond_53_bits() {
        let members = json!([{"name": "A", "value": {"$": "int", "v": "-8000000000000000"}}, {"name": "B", "value": 2}, {"name": "C"}]);
        let types = json!({"language": "python", "methods": [], "enums": [{"name": "E", "members": members}]});
        let members = Description::parse(&types).unwrap().enums.remove(0).members;
        assert_eq!(
            members.iter().map(|one| one.number).collect::<Vec<_>>(),
            [Some(i64::MIN), Some(2), None]
        );
    }
}
