//! Writes the types that only hold data: records, tuples, enums, optional arguments and the names of errors.

use std::collections::HashMap;

use super::code::{Code, members, quote, variables};
use super::spelling::{Optionals, Place, Spelling, boxed};
use crate::names::{camel, upper};
use crate::{Description, Enum, Type};

/// Call this after all methods have been written, because they determine the tuples and optional arguments.
pub(super) fn write(description: &Description, spelling: &mut Spelling, code: &mut Code) {
    for (index, record) in description.records.iter().enumerate() {
        if let Some(name) = spelling.records[index].clone() {
            let mut scope = members(&["fieldValues"]);
            let fields = record
                .fields
                .iter()
                .map(|one| (spelling.java(&one.kind, Place::Result), scope.take(&camel(&one.name))));
            let fields: Vec<_> = fields.collect();
            code.line("/** A record. */");
            write_struct(code, &name, "", &spelling.codec(&Type::Record(index)), &fields);
        }
    }
    for (count, name) in &spelling.tuples {
        let fields: Vec<_> = (1..=*count)
            .map(|number| (format!("T{number}"), format!("item{number}")))
            .collect();
        let types: Vec<_> = fields.iter().map(|(java, _)| java.as_str()).collect();
        code.line("/** A tuple, or several results. */");
        write_struct(code, name, &format!("<{}>", types.join(", ")), "null", &fields);
    }
    for (index, listed) in description.enums.iter().enumerate() {
        if let Some(name) = spelling.enums[index].clone() {
            write_enum(code, &name, &spelling.members(index), listed);
        }
    }
    for (name, optionals) in &spelling.optionals {
        write_optionals(code, name, optionals);
    }
    if !description.errors.is_empty() {
        write_errors(code, &spelling.errors, &description.errors);
    }
}

/// Each field is a type and a name.
fn write_struct(code: &mut Code, name: &str, generics: &str, layout: &str, fields: &[(String, String)]) {
    let parameters: Vec<_> = fields.iter().map(|(java, field)| format!("{java} {field}")).collect();
    let names: Vec<_> = fields.iter().map(|(_, field)| field.as_str()).collect();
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
    for (java, field) in fields {
        code.method(&format!("public {java} {field}()"), &format!("return {field};"));
    }
    code.overriding(
        "protected Object[] fieldValues()",
        &format!("return new Object[] {{{}}};", names.join(", ")),
    );
    code.close();
}

fn write_enum(code: &mut Code, name: &str, codec: &str, listed: &Enum) {
    let mut scope = variables();
    let own: HashMap<_, _> = listed
        .members
        .iter()
        .map(|member| (&member.name, scope.take(&upper(&member.name))))
        .collect();
    code.line(if listed.is_flags {
        "/** Flags, which calls take and return as a set. */"
    } else {
        "/** An enum. */"
    });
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
    let mut scope = members(&["getMore", "getOption", "setMore", "setOption"]);
    let setter = |code: &mut Code, head: String, statement: &str| {
        code.open(&format!("public {name} {head}"));
        code.line(statement);
        code.line("return this;");
        code.close();
    };
    code.line("/** Optional arguments. The server uses its default for each one that is not set, whose getter returns null. */");
    code.open(&format!("final class {name} extends Zhit.Optionals"));
    for parameter in &optionals.parameters {
        let (own, key) = (scope.take(&camel(&parameter.name)), quote(&parameter.name));
        setter(
            code,
            format!("{own}({} value)", parameter.java),
            &format!("setOption({key}, value);"),
        );
        code.method(
            &format!("public {} {own}()", boxed(&parameter.java)),
            &format!("return getOption({key});"),
        );
    }
    if optionals.takes_more {
        let own = scope.take("more");
        setter(code, format!("{own}(Object... values)"), "setMore(values);");
        code.method(&format!("public List<Object> {own}()"), "return getMore();");
    }
    code.close();
}

fn write_errors(code: &mut Code, name: &str, errors: &[String]) {
    let mut scope = variables();
    code.line("/** The names of the server's errors, for {@link Zhit.Raised#is}. */");
    code.open(&format!("final class {name}"));
    for error in errors {
        code.line(&format!(
            "public static final String {} = {};",
            scope.take(&upper(error)),
            quote(error)
        ));
    }
    code.gap();
    code.open(&format!("private {name}()"));
    code.close();
    code.close();
}
