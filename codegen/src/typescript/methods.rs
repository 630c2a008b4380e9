//! Writes the signature and the body of each method.
//!
//! A method takes its arguments as one object. Two parameters that swap places in a new release therefore cannot swap
//! their arguments, not even after the module was generated again.

use super::spelling::{Members, PROTOCOLS, block, documented, key, list, object, property, quote, quote_all};
use super::types::{Interfaces, Position, Types, written};
use crate::{Method, Parameter, Passing, Type};

/// How a generated method calls the server's.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Direct,
    /// With `into`, which turns the items of a Python generator into a download.
    Download,
    Later,
    /// Like `Later`, with placeholders as arguments.
    Chained,
}

impl Form {
    const fn is_later(self) -> bool {
        matches!(self, Self::Later | Self::Chained)
    }
}

/// A method of an interface, and its implementation.
pub(super) struct Code {
    pub(super) declaration: String,
    pub(super) definition: String,
}

/// Returns the methods of the direct interface, and those of the two interfaces for `later`.
pub(super) fn of_class(types: &Types, methods: &[&Method]) -> [Vec<Code>; 3] {
    let mut members = Members::new(methods.iter().map(|method| method.name.as_str()), PROTOCOLS);
    let (mut direct, mut later, mut chained) = (Vec::new(), Vec::new(), Vec::new());
    for method in methods {
        let name = members.listed(&method.name);
        let call = Call::new(types, method);
        direct.push(call.code(&name, Form::Direct));
        if types.description.can_download(method) && !method.sends_pieces {
            direct.push(call.code(&members.added(&format!("{name}_into")), Form::Download));
        }
        if types.description.can_run_later(method) {
            later.push(call.code(&name, Form::Later));
            chained.push(call.code(&name, Form::Chained));
        }
    }
    [direct, later, chained]
}

/// A parameter, with its key in the object of arguments.
struct Argument<'a> {
    parameter: &'a Parameter,
    name: String,
    is_upload: bool,
}

struct Call<'a> {
    types: &'a Types<'a>,
    method: &'a Method,
    arguments: Vec<Argument<'a>>,
    /// The key of the array for Python's `*args`.
    rest: Option<String>,
}

impl<'a> Call<'a> {
    fn new(types: &'a Types<'a>, method: &'a Method) -> Self {
        let mut members = Members::new(method.parameters.iter().map(|one| one.name.as_str()), &[]);
        let argument = |(index, parameter): (usize, &'a Parameter)| Argument {
            parameter,
            name: members.listed(&parameter.name),
            is_upload: method.upload() == Some(index),
        };
        let arguments = method.parameters.iter().enumerate().map(argument).collect();
        Self {
            types,
            method,
            arguments,
            rest: method.takes_more.then(|| members.added("rest")),
        }
    }

    fn code(&self, name: &str, form: Form) -> Code {
        let (result, value) = self.result(form);
        let signature = |is_definition| format!("{}({}): {result}", key(name), self.parameters(form, is_definition));
        let names: Vec<&str> = (self.arguments.iter().map(|one| one.name.as_str()))
            .chain(self.rest.as_deref())
            .collect();
        let args = if names.is_empty() { "" } else { ", args" };
        let check =
            (!names.is_empty()).then(|| format!("$checkArguments({}, args, {});", quote(name), quote_all(names)));
        let (prefix, call) = if form.is_later() {
            let fake = format!("$callFake(this[$target], {}{args})", quote(name));
            ("", format!("{fake} ?? ({})", self.call(form)))
        } else {
            ("async ", self.call(form))
        };
        let typed = (self.arguments.iter()).filter(|one| form.is_later() && one.parameter.kind != Type::Any);
        let placeholders = typed.map(|one| {
            let (value, tag) = (property("args", &one.name), self.types.tag(&one.parameter.kind));
            let place = quote(&format!("the argument {} of {name}", one.name));
            format!("$checkPlaceholders({value}, {tag}, {place});")
        });
        let value = if form.is_later() {
            format!("$typed({}, {value})", self.types.tag(&self.method.result))
        } else {
            value
        };
        let body = placeholders.chain([format!("const result = {call};"), format!("return {value};")]);
        Code {
            declaration: documented(self.method.doc.as_deref(), &format!("{};", signature(false))),
            definition: block(&format!("{prefix}{}", signature(true)), check.into_iter().chain(body)),
        }
    }

    /// Returns the type of the result, and the expression that makes it from the client's `result`.
    fn result(&self, form: Form) -> (String, String) {
        let kind = if form == Form::Download {
            &Type::Any
        } else {
            &self.method.result
        };
        let (spelled, reader) = (self.types.spell(kind, Position::Result), self.types.reader(kind));
        let place = quote(&format!("the result of {}", self.method.name));
        match (form, kind.required()) {
            (Form::Later | Form::Chained, Type::Handle(index)) => {
                let Interfaces { later, chained, .. } = &self.types.classes[*index];
                let interface = if form == Form::Later { later } else { chained };
                (interface.clone(), format!("new $Class_{chained}(result)"))
            }
            (Form::Later | Form::Chained, _) => {
                let generic = if form == Form::Later { "Pending" } else { "$Placeholder" };
                (
                    format!("{generic}<{spelled}>"),
                    format!("$pending(result, {reader}, {place})"),
                )
            }
            _ => (
                format!("Promise<{spelled}>"),
                format!("{reader}(await result, {place})"),
            ),
        }
    }

    fn parameters(&self, form: Form, is_definition: bool) -> String {
        let position = match form {
            Form::Later => Position::LaterArgument,
            Form::Chained => Position::ChainedArgument,
            Form::Direct | Form::Download => Position::Argument,
        };
        let field = |one: &Argument| {
            let Parameter { kind, is_optional, .. } = one.parameter;
            let spelled = match kind {
                Type::Optional(_) if one.is_upload => "Upload | null".to_owned(),
                _ if one.is_upload => "Upload".to_owned(),
                _ => self.types.spell(kind, position),
            };
            if *is_optional {
                format!("{}?: {spelled} | undefined", key(&one.name))
            } else {
                format!("{}: {spelled}", key(&one.name))
            }
        };
        let rest = self
            .rest
            .iter()
            .map(|name| format!("{}?: readonly unknown[] | undefined", key(name)));
        let fields: Vec<String> = self.arguments.iter().map(field).chain(rest).collect();
        let downloads = form == Form::Download || self.method.sends_pieces;
        let is_needed = downloads || self.arguments.iter().any(|one| !one.parameter.is_optional);
        let args = (!fields.is_empty()).then(|| match (is_needed, is_definition) {
            (true, _) => format!("args: {{ {} }}", fields.join("; ")),
            (false, true) => format!("args: {{ {} }} = {{}}", fields.join("; ")),
            (false, false) => format!("args?: {{ {} }}", fields.join("; ")),
        });
        let options = match form {
            Form::Later | Form::Chained => None,
            _ if downloads => Some("options: DownloadOptions"),
            // A method that declares no result may stream as well.
            _ if self.method.result == Type::Any => Some("options?: Partial<DownloadOptions>"),
            _ => Some("options?: zhit.AskOptions"),
        };
        list(args.into_iter().chain(options.map(str::to_owned)))
    }

    fn call(&self, form: Form) -> String {
        let named = self.call_with(form, |passing| passing == Passing::Position, None);
        let Some(rest) = &self.rest else { return named };
        let rest = property("args", rest);
        let positional = self.call_with(form, |passing| passing != Passing::Keyword, Some(&rest));
        format!("{rest}?.length\n  ? {positional}\n  : {named}")
    }

    fn call_with(&self, form: Form, has_position: fn(Passing) -> bool, rest: Option<&str>) -> String {
        let method = quote(&self.method.name);
        let (positional, by_name): (Vec<&Argument>, Vec<&Argument>) = self
            .arguments
            .iter()
            .partition(|one| has_position(one.parameter.passing));
        let kwargs = object(by_name.iter().map(|one| (one.parameter.name.as_str(), self.value(one))));
        let mut options = Vec::new();
        // A C server also checks the arguments' members more strictly with this option.
        let parameters = self.method.parameters.iter().map(|one| &one.kind);
        if parameters
            .chain([&self.method.result])
            .any(|kind| self.types.has_flags(kind))
        {
            options.push("members: true".to_owned());
        }
        if self.types.has_records(&self.method.result) {
            options.push("wire: true".to_owned());
        }
        let args = if positional.is_empty() && rest.is_none() {
            "[]".to_owned()
        } else {
            let names = quote_all(positional.iter().map(|one| one.parameter.name.as_str()));
            let values = list(positional.iter().map(|one| self.value(one)));
            let rest = rest.map_or_else(String::new, |rest| format!(", {rest}"));
            options.push(format!("names: {names}"));
            format!("$positional({method}, {names}, [{values}]{rest})")
        };
        let options = match (form.is_later(), list(options).as_str()) {
            (true, "") => String::new(),
            (true, own) => format!(", {{ {own} }}"),
            (false, "") => ", options".to_owned(),
            (false, own) => format!(", {{ ...options, {own} }}"),
        };
        format!("this[$target].call({method}, {args}, {kwargs}{options})")
    }

    fn value(&self, argument: &Argument) -> String {
        let Parameter { kind, is_optional, .. } = argument.parameter;
        let writer = if argument.is_upload && !self.types.is_c() {
            Some("$writeStream".to_owned())
        } else {
            self.types.writer(kind)
        };
        written(writer, *is_optional, property("args", &argument.name))
    }
}
