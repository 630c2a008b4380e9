//! Writes the overloads of one method.
//!
//! The *main* overload takes the required arguments, the stream of a download and the optional arguments. The others
//! omit the optional arguments or add a `Control`. In the interface they call the main one, so a fake overrides only
//! that.

use super::code::{Code, quote, quote_all, variables};
use super::slots::Slot;
use super::spelling::{Optional, Optionals, Place, Spelling};
use crate::names::camel;
use crate::{Method, Server, Type};

/// Returns the body of a method that a fake has not overridden.
pub(super) fn unimplemented(name: &str) -> String {
    format!("throw Zhit.Invocation.unimplemented(this, {});", quote(name))
}

#[derive(Clone)]
struct Variable {
    java: String,
    name: String,
}

/// A main overload.
struct Form {
    required: Vec<Variable>,
    options: Option<Variable>,
    control: Variable,
    result: Type,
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
            let mut add = |variables: Vec<&Variable>, call: &str| {
                let head = format!("public {result} {name}({}) throws IOException", declarations(variables));
                self.code.overriding(&head, &returning(&result, call));
            };
            let mut arguments = names(form.main());
            arguments.push("(Zhit.Control) null".to_owned());
            add(form.main(), &format!("{name}({})", arguments.join(", ")));
            add(
                form.with_control(),
                &format!("{}\n.run({target}, {}, {codec})", form.invocation, form.control.name),
            );
        }
    }

    /// Writes the method into its interface for `later`.
    pub(super) fn plan(&mut self) {
        let name = self.name;
        for form in self.forms(Place::Later) {
            let (result, end) = if let Type::Handle(_) = form.result.required() {
                (
                    self.spelling.java(&form.result, Place::Later),
                    ".plan(this)::toZhit".to_owned(),
                )
            } else {
                let result = format!("Zhit.Pending<{}>", self.spelling.boxed(&form.result, Place::Result));
                (result, format!(".plan(this, {})", self.spelling.codec(&form.result)))
            };
            let head = |variables: Vec<&Variable>| format!("default {result} {name}({})", declarations(variables));
            self.code
                .method(&head(form.main()), &format!("return {}\n{end};", form.invocation));
            if let Some(options) = &form.options {
                let mut arguments = names(&form.required);
                arguments.push(format!("new {}()", options.java));
                self.code.method(
                    &head(form.required.iter().collect()),
                    &format!("return {name}({});", arguments.join(", ")),
                );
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
        // A C method that declares no result may stream output too.
        let may_download =
            description.can_download(method) || (description.server == Server::C && method.result == Type::Any);
        let mut forms = Vec::new();
        for (downloads, is_offered) in [(false, !method.sends_pieces), (true, may_download)] {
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
        let mut scope = variables();
        let own_names: Vec<_> = method
            .parameters
            .iter()
            .map(|one| scope.take(&camel(&one.name)))
            .collect();
        let [output, options, control] = ["output", "options", "control"].map(|name| scope.take(name));
        let mut steps = vec![format!("new Zhit.Invocation({})", quote(&method.name))];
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
        let (mut required, mut optional) = (Vec::new(), Vec::new());
        for (index, (parameter, name)) in method.parameters.iter().zip(own_names).enumerate() {
            let (java, codec) = if method.upload() == Some(index) {
                ("InputStream".to_owned(), self.spelling.codec(&Type::Any))
            } else {
                let is_bytes = as_bytes && parameter.kind == Type::TextOrBytes && !parameter.is_optional;
                let kind = if is_bytes { &Type::Bytes } else { &parameter.kind };
                (self.spelling.java(kind, place), self.spelling.codec(kind))
            };
            if parameter.is_optional {
                steps.push(format!(".passIfSet({}, {options}, {codec})", quote(&parameter.name)));
                optional.push(Optional {
                    name: parameter.name.clone(),
                    java,
                });
            } else {
                steps.push(format!(".pass({}, {name}, {codec})", quote(&parameter.name)));
                required.push(Variable { java, name });
            }
        }
        if downloads {
            steps.push(format!(".into({output})"));
            required.push(Variable {
                java: "OutputStream".to_owned(),
                name: output,
            });
        }
        Form {
            required,
            options: self
                .optionals(optional, place)
                .map(|java| Variable { java, name: options }),
            control: Variable {
                java: "Zhit.Control".to_owned(),
                name: control,
            },
            // Python does not declare the result that follows a download.
            result: if downloads && !method.sends_pieces {
                Type::Any
            } else {
                method.result.clone()
            },
            invocation: steps.join("\n"),
        }
    }

    fn optionals(&mut self, parameters: Vec<Optional>, place: Place) -> Option<String> {
        let Method {
            name,
            class,
            takes_more,
            ..
        } = self.method;
        let owner = self.spelling.owner(*class);
        let prefix = if place == Place::Later {
            owner.later.clone()
        } else {
            owner.direct.clone()
        };
        let wanted = Optionals {
            method: name.clone(),
            parameters,
            takes_more: *takes_more,
        };
        (wanted.takes_more || !wanted.parameters.is_empty()).then(|| self.spelling.optionals(&prefix, wanted))
    }
}
