//! Writes the overloads of one method.
//!
//! The *main* overload takes the required arguments, the stream of a download and the optional arguments. The others
//! omit the optional arguments or add a `Control`. In the interface they call the main one, so a fake overrides only
//! that.
//!
//! In `later`, one more overload takes a placeholder for each required argument. It ends in varargs that callers leave
//! empty, because Java considers such an overload last: a call that fits the usual one, even with `null`, is never
//! ambiguous.

use super::code::{Code, members, quote, quote_all, variables};
use super::slots::Slot;
use super::spelling::{Optional, Optionals, Owner, Place, Spelling};
use crate::names::camel;
use crate::{Description, Method, Server, Type};

/// javac reads a chain of calls recursively, and overflows its stack after a few hundred.
const MAX_CHAIN: usize = 50;

/// Returns the body of a method that a fake has not overridden.
pub(super) fn unimplemented(name: &str) -> String {
    format!("throw Zhit.Invocation.unimplemented(this, {});", quote(name))
}

/// Whether a method has an overload with an `OutputStream`. A C method that declares no result may stream output too.
pub(super) fn may_download(description: &Description, method: &Method) -> bool {
    description.can_download(method) || (description.server == Server::C && method.result == Type::Any)
}

/// A parameter or a field.
#[derive(Clone)]
pub(super) struct Variable {
    pub java: String,
    /// The type that takes a placeholder in its place.
    pub pending: String,
    pub name: String,
}

impl Variable {
    /// Returns one whose type stays the same beside placeholders.
    fn plain(java: &str, name: String) -> Self {
        Self {
            java: java.to_owned(),
            pending: java.to_owned(),
            name,
        }
    }
}

/// A main overload.
struct Form {
    required: Vec<Variable>,
    options: Option<Variable>,
    control: Variable,
    /// The varargs of the overload for placeholders, if that is needed.
    none: Option<Variable>,
    result: Type,
    /// The statements that must precede `invocation`.
    prelude: String,
    /// Creates the `Zhit.Invocation`, with one line for each step.
    invocation: String,
}

impl Form {
    fn main(&self) -> Vec<&Variable> {
        self.required.iter().chain(&self.options).collect()
    }

    fn with_control(&self) -> Vec<&Variable> {
        self.main().into_iter().chain([&self.control]).collect()
    }
}

fn declarations<'a>(variables: impl IntoIterator<Item = &'a Variable>) -> String {
    let all: Vec<_> = variables
        .into_iter()
        .map(|one| format!("{} {}", one.java, one.name))
        .collect();
    all.join(", ")
}

fn names<'a>(variables: impl IntoIterator<Item = &'a Variable>) -> Vec<String> {
    variables.into_iter().map(|one| one.name.clone()).collect()
}

fn returning(result: &str, expression: &str) -> String {
    format!("{}{expression};", if result == "void" { "" } else { "return " })
}

/// Returns the statements and the expression that run these steps. A long chain continues from a variable.
fn chain(steps: &[String], variable: String) -> (String, String) {
    if steps.len() <= MAX_CHAIN {
        return (String::new(), steps.join("\n"));
    }
    let parts: Vec<_> = steps.chunks(MAX_CHAIN).map(|part| part.join("\n")).collect();
    (
        format!("var {variable} = {};\n", parts.join(&format!(";\n{variable}"))),
        variable,
    )
}

pub(super) struct Forms<'a, 'd> {
    name: &'a str,
    method: &'a Method,
    spelling: &'a mut Spelling<'d>,
    code: &'a mut Code,
}

impl<'a, 'd> Forms<'a, 'd> {
    pub(super) fn new(slot: &'a Slot, spelling: &'a mut Spelling<'d>, code: &'a mut Code) -> Self {
        Self {
            name: &slot.name,
            method: slot.method,
            spelling,
            code,
        }
    }

    /// Writes the method into its interface.
    pub(super) fn declare(&mut self) {
        let name = self.name;
        for form in self.forms(Place::Argument) {
            let result = self.spelling.java(&form.result, Place::Result);
            let mut add = |variables: Vec<&Variable>, body: &str| {
                self.code.doc(self.method.doc.as_deref());
                self.code.method(
                    &format!(
                        "default {result} {name}({}) throws IOException",
                        declarations(variables)
                    ),
                    body,
                );
            };
            let call = |arguments: &[String]| returning(&result, &format!("{name}({})", arguments.join(", ")));
            add(form.main(), &unimplemented(name));
            add(form.with_control(), &call(&names(form.main())));
            if let Some(options) = &form.options {
                let mut arguments = names(&form.required);
                arguments.push(format!("new {}()", options.java));
                add(form.required.iter().collect(), &call(&arguments));
                arguments.push(form.control.name.clone());
                add(form.required.iter().chain([&form.control]).collect(), &call(&arguments));
            }
        }
    }

    /// Writes the method into a class that calls `target`.
    pub(super) fn implement(&mut self, target: &str) {
        let name = self.name;
        for form in self.forms(Place::Argument) {
            let (result, codec) = (
                self.spelling.java(&form.result, Place::Result),
                self.spelling.codec(&form.result),
            );
            let mut add = |variables: Vec<&Variable>, prelude: &str, call: &str| {
                let head = format!("public {result} {name}({}) throws IOException", declarations(variables));
                self.code
                    .overriding(&head, &format!("{prelude}{}", returning(&result, call)));
            };
            let mut arguments = names(form.main());
            arguments.push("(Zhit.Control) null".to_owned());
            add(form.main(), "", &format!("{name}({})", arguments.join(", ")));
            add(
                form.with_control(),
                &form.prelude,
                &format!("{}\n.run({target}, {}, {codec})", form.invocation, form.control.name),
            );
        }
    }

    /// Writes the method into its interface for `later`.
    pub(super) fn plan(&mut self) {
        let name = self.name;
        let declaring = self.spelling.owner(self.method.class).direct.clone();
        for form in self.forms(Place::Later) {
            let mut faked = vec![format!("{declaring}.class"), quote(name)];
            faked.extend(names(form.main()));
            let call = format!("{}\n.fakedBy({})", form.invocation, faked.join(", "));
            let (result, body) = if let Type::Handle(class) = form.result.required() {
                let Owner { later, planned, .. } = self.spelling.owner(Some(*class));
                (
                    later.clone(),
                    format!("return new Impl.{planned}({call}\n.plan(this));"),
                )
            } else {
                let result = format!("Zhit.Pending<{}>", self.spelling.boxed(&form.result, Place::Result));
                (
                    result,
                    format!("return {call}\n.plan(this, {});", self.spelling.codec(&form.result)),
                )
            };
            let pending = |one: &Variable| Variable::plain(&one.pending, one.name.clone());
            let mut variants = vec![(form.required.clone(), None)];
            variants.extend((form.none.iter()).map(|none| (form.required.iter().map(pending).collect(), Some(none))));
            for (required, none) in variants {
                let mut add = |options: Option<&Variable>, body: &str| {
                    let variables = declarations(required.iter().chain(options).chain(none));
                    self.code.doc(self.method.doc.as_deref());
                    self.code.method(&format!("default {result} {name}({variables})"), body);
                };
                add(form.options.as_ref(), &format!("{}{body}", form.prelude));
                if let Some(options) = &form.options {
                    let mut arguments = names(&required);
                    arguments.push(format!("new {}()", options.java));
                    arguments.extend(names(none));
                    add(None, &format!("return {name}({});", arguments.join(", ")));
                }
            }
        }
    }

    /// A Python generator may be read or downloaded, and C++ takes text or bytes for a `std::string`.
    fn forms(&mut self, place: Place) -> Vec<Form> {
        let (description, method) = (self.spelling.description, self.method);
        let takes_both = method
            .parameters
            .iter()
            .any(|one| one.kind == Type::TextOrBytes && !one.is_optional);
        let mut forms = Vec::new();
        for (downloads, is_offered) in [(false, !method.sends_pieces), (true, may_download(description, method))] {
            if is_offered {
                forms.push(self.form(place, downloads, false));
            }
            if is_offered && takes_both && description.server == Server::C {
                forms.push(self.form(place, downloads, true));
            }
        }
        forms
    }

    fn form(&mut self, place: Place, downloads: bool, as_bytes: bool) -> Form {
        let method = self.method;
        let listed = || method.parameters.iter().map(|one| one.name.as_str());
        let (mut scope, mut setters) = (variables(), members(&["getMore", "getOption", "setMore", "setOption"]));
        let own_names = scope
            .take_all(listed(), camel)
            .into_iter()
            .zip(setters.take_all(listed(), camel));
        let [output, options, control, none, call] =
            ["output", "options", "control", "none", "call"].map(|name| scope.take(name));
        let mut steps = self.first_steps(&options);
        let (mut required, mut optional) = (Vec::new(), Vec::new());
        for (index, (parameter, (name, setter))) in method.parameters.iter().zip(own_names).enumerate() {
            let (java, pending, codec) = if method.upload() == Some(index) {
                ("InputStream".to_owned(), None, self.spelling.codec(&Type::Any))
            } else {
                let is_bytes = as_bytes && parameter.kind == Type::TextOrBytes && !parameter.is_optional;
                let kind = if is_bytes { &Type::Bytes } else { &parameter.kind };
                (
                    self.spelling.java(kind, place),
                    self.spelling.pending(kind),
                    self.spelling.codec(kind),
                )
            };
            if parameter.is_optional {
                steps.push(format!(".passIfSet({}, {options}, {codec})", quote(&parameter.name)));
                optional.push(Optional {
                    name: parameter.name.clone(),
                    setter,
                    java,
                    pending,
                });
            } else {
                steps.push(format!(".pass({}, {name}, {codec})", quote(&parameter.name)));
                let pending = pending.unwrap_or_else(|| java.clone());
                required.push(Variable { java, pending, name });
            }
        }
        if downloads {
            steps.push(format!(".into({output})"));
            required.push(Variable::plain("OutputStream", output));
        }
        // A required parameter called `more` has no setter, so it leaves that name free.
        let is_taken = optional.iter().any(|one| one.setter == "more");
        let more = (method.takes_more).then(|| {
            if is_taken {
                setters.take("more")
            } else {
                "more".to_owned()
            }
        });
        let takes_placeholders = !downloads && required.iter().any(|one| one.pending != one.java);
        let (prelude, invocation) = chain(&steps, call);
        Form {
            required,
            options: (self.optionals(optional, more, place)).map(|java| Variable::plain(&java, options)),
            control: Variable::plain("Zhit.Control", control),
            // Placeholders for text and for bytes have the same erasure, so their overloads must differ here.
            none: takes_placeholders.then(|| Variable::plain(if as_bytes { "Void[]..." } else { "Void..." }, none)),
            // Python does not declare the result that follows a download.
            result: if downloads && !method.sends_pieces {
                Type::Any
            } else {
                method.result.clone()
            },
            prelude,
            invocation,
        }
    }

    /// Returns the steps of the `Zhit.Invocation` that precede its arguments.
    fn first_steps(&self, options: &str) -> Vec<String> {
        let method = self.method;
        let mut steps = vec![format!("new Zhit.Invocation({})", quote(&method.name))];
        if self.spelling.has_flags(&method.result) {
            steps.push(".acceptMembers()".to_owned());
        }
        if !method.guarded_names().is_empty() {
            steps.push(format!(".byPosition({})", quote_all(method.guarded_names())));
        }
        if method.takes_more {
            let before: Vec<_> = method
                .positions()
                .map(|one| format!(", {}", quote(&one.name)))
                .collect();
            steps.push(format!(".more({options}{})", before.concat()));
        }
        steps
    }

    fn optionals(&mut self, parameters: Vec<Optional>, more: Option<String>, place: Place) -> Option<String> {
        let owner = self.spelling.owner(self.method.class);
        let prefix = if place == Place::Later {
            owner.later.clone()
        } else {
            owner.direct.clone()
        };
        let wanted = Optionals {
            method: self.method.name.clone(),
            parameters,
            more,
        };
        (wanted.more.is_some() || !wanted.parameters.is_empty()).then(|| self.spelling.optionals(&prefix, wanted))
    }
}
