//! Writes the types that only hold data: records, tuples, enums, optional arguments and the names of errors.

use std::collections::HashMap;

use super::code::{Code, members, quote, variables};
use super::forms::Variable;
use super::spelling::{Optionals, Place, Spelling, boxed};
use crate::names::{camel, upper, verbatim};
use crate::{Description, Enum, Field, Type};

/// Call this after all methods have been written, because they determine the tuples and optional arguments.
pub(super) fn write(description: &Description, spelling: &mut Spelling, code: &mut Code) {
    for (index, record) in description.records.iter().enumerate() {
        if let Some(name) = spelling.records[index].clone() {
            let names = members(&["fieldValues"]).take_all(record.fields.iter().map(|one| one.name.as_str()), camel);
            let field = |(one, name): (&Field, String)| Variable {
                java: spelling.java(&one.kind, Place::Result),
                pending: spelling
                    .pending(&one.kind)
                    .unwrap_or_else(|| spelling.java(&one.kind, Place::Later)),
                name,
            };
            let fields: Vec<_> = record.fields.iter().zip(names).map(field).collect();
            code.doc_or(record.doc.as_deref(), "A record.");
            write_struct(code, &name, "", &spelling.codec(&Type::Record(index)), &fields);
        }
    }
    for (count, name) in &spelling.tuples {
        let item = |number| Variable {
            java: format!("T{number}"),
            pending: format!("Zhit.Pending<? extends T{number}>"),
            name: format!("item{number}"),
        };
        let fields: Vec<_> = (1..=*count).map(item).collect();
        let types: Vec<_> = fields.iter().map(|one| one.java.as_str()).collect();
        code.line("/** A tuple, or several results. */");
        write_struct(code, name, &format!("<{}>", types.join(", ")), "null", &fields);
    }
    for (index, listed) in description.enums.iter().enumerate() {
        if let Some(name) = spelling.enums[index].clone() {
            write_enum(code, &name, &spelling.members(index), listed);
        } else {
            code.line(&format!(
                "// Java has no room for the enum {}, so its values are of the type Object.",
                verbatim(&listed.name)
            ));
            code.gap();
        }
    }
    for (name, optionals) in &spelling.optionals {
        write_optionals(code, name, optionals);
    }
    if !description.errors.is_empty() {
        write_errors(code, &spelling.errors, &description.errors);
    }
}

fn write_struct(code: &mut Code, name: &str, generics: &str, layout: &str, fields: &[Variable]) {
    let parameters: Vec<_> = fields.iter().map(|one| format!("{} {}", one.java, one.name)).collect();
    let names: Vec<_> = fields.iter().map(|one| one.name.as_str()).collect();
    code.open(&format!("final class {name}{generics} extends Zhit.Struct"));
    for parameter in &parameters {
        code.line(&format!("private final {parameter};"));
    }
    code.gap();
    code.open(&format!("public {name}({})", parameters.join(", ")));
    code.line(&format!("super({layout});"));
    for field in &names {
        code.line(&format!("this.{field} = {field};"));
    }
    code.close();
    if !fields.is_empty() {
        let parts: Vec<_> = fields
            .iter()
            .map(|one| format!("{} {}", one.pending, one.name))
            .collect();
        let result = format!("{generics} Zhit.Pending<{name}{generics}>");
        code.line("/** Combines placeholders into an argument for a call in {@code later}. */");
        code.method(
            &format!("public static {} later({})", result.trim_start(), parts.join(", ")),
            &format!(
                "return Zhit.Invocation.draft({name}.class, {layout}, {});",
                names.join(", ")
            ),
        );
    }
    for Variable { java, name, .. } in fields {
        code.method(&format!("public {java} {name}()"), &format!("return {name};"));
    }
    code.overriding(
        "protected Object[] fieldValues()",
        &format!("return new Object[] {{{}}};", names.join(", ")),
    );
    code.close();
}

fn write_enum(code: &mut Code, name: &str, codec: &str, listed: &Enum) {
    let names = variables().take_all(listed.members.iter().map(|member| member.name.as_str()), upper);
    let own: HashMap<_, _> = listed.members.iter().map(|member| &member.name).zip(names).collect();
    let kind = if listed.is_flags {
        "Flags, which calls take and return as a set."
    } else {
        "An enum."
    };
    code.doc_or(listed.doc.as_deref(), kind);
    code.open(&format!("enum {name} implements Zhit.Sendable"));
    for member in listed.constants() {
        code.line(&format!("{},", own[&member.name]));
    }
    code.line(";");
    code.gap();
    for member in &listed.members {
        let (alias, constant) = (&own[&member.name], &own[&listed.canonical(member).name]);
        if alias != constant {
            code.line(&format!("public static final {name} {alias} = {constant};"));
        }
    }
    code.gap();
    code.overriding("public Object toZhit()", &format!("return {codec}.pack(this);"));
    code.close();
}

fn write_optionals(code: &mut Code, name: &str, optionals: &Optionals) {
    let setter = |code: &mut Code, head: String, statement: &str| {
        code.open(&format!("public {name} {head}"));
        code.line(statement);
        code.line("return this;");
        code.close();
    };
    code.line("/** Optional arguments. The server uses its default for each one that is not set, whose getter returns null. */");
    code.open(&format!("final class {name} extends Zhit.Optionals"));
    for parameter in &optionals.parameters {
        let (own, key) = (&parameter.setter, quote(&parameter.name));
        let statement = format!("setOption({key}, value);");
        setter(code, format!("{own}({} value)", parameter.java), &statement);
        if let Some(pending) = &parameter.pending {
            setter(code, format!("{own}({pending} value, Void... none)"), &statement);
        }
        code.method(
            &format!("public {} {own}()", boxed(&parameter.java)),
            &format!("return getOption({key});"),
        );
    }
    if let Some(own) = &optionals.more {
        setter(code, format!("{own}(Object... values)"), "setMore(values);");
        code.method(&format!("public List<Object> {own}()"), "return getMore();");
    }
    code.close();
}

fn write_errors(code: &mut Code, name: &str, errors: &[String]) {
    let names = variables().take_all(errors.iter().map(String::as_str), upper);
    code.line("/** The names of the server's errors, for {@link Zhit.Raised#is}. */");
    code.open(&format!("final class {name}"));
    for (error, own) in errors.iter().zip(names) {
        code.line(&format!("public static final String {own} = {};", quote(error)));
    }
    code.gap();
    code.open(&format!("private {name}()"));
    code.close();
    code.close();
}
