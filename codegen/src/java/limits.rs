//! Refuses what a class file has no room for. Records, tuples and enums that are too large become `Object` instead.

use std::collections::HashSet;

use super::forms::may_download;
use super::spelling::MAX_FIELDS;
use crate::{Description, Method, Options, Type};

/// The JVM's limit for a method's parameters, including `this`. A `long` or `double` counts twice.
const MAX_SLOTS: usize = 255;

/// Passing a parameter takes up to 30 bytes, and a method has at most 65,535.
const MAX_PARAMETERS: usize = 2000;

/// `Impl.wrap` takes 45 bytes for each class of handles, and a method has at most 65,535.
const MAX_CLASSES: usize = 1400;

/// A class has at most 65,535 constants, and each text among them as many bytes. The sums below are estimates, so this
/// leaves a margin.
const MAX_CONSTANT: usize = 60_000;

/// A letter takes up to six bytes in a class file, and Java's name for a member may join two of the server's.
const MAX_NAME_CHARS: usize = 5000;

pub(super) fn check(description: &Description, options: &Options) -> Result<(), String> {
    let Description {
        classes,
        records,
        enums,
        errors,
        ..
    } = description;
    let methods = || (description.methods.iter()).chain(classes.iter().flat_map(|class| &class.methods));
    let with_options = methods().filter(|method| has_options(method)).count();
    let types = records.len() + enums.len() + 4 * classes.len() + 2 * with_options;
    if classes.len() > MAX_CLASSES || 4 * types.max(errors.len()) > MAX_CONSTANT {
        let cause = "the JVM has no room for this many types or errors in one interface";
        return Err(refusal(&options.name, cause, "split the server"));
    }
    let prefix = options.package.as_ref().map_or(0, String::len) + options.name.len();
    for method in methods() {
        check_parameters(description, method)?;
        // Only the required parameters share a signature.
        let (optional, required): (Vec<_>, Vec<_>) = method.parameters.iter().partition(|one| one.is_optional);
        let kinds = required.iter().map(|one| &one.kind).chain([&method.result]);
        check_texts(&method.name, required.iter().map(|one| &one.name), kinds, prefix)?;
        for one in optional {
            check_texts(&method.name, [&one.name], [&one.kind], prefix)?;
        }
    }
    for record in records.iter().filter(|one| one.fields.len() <= MAX_FIELDS) {
        let (fields, class) = (record.fields.iter(), record.marker.iter().map(|one| &one.class));
        let names = fields.clone().map(|one| &one.name).chain(class);
        check_texts(&record.name, names, fields.map(|one| &one.kind), prefix)?;
    }
    for listed in enums {
        let names = listed.members.iter().map(|one| &one.name).chain(&listed.class);
        check_texts(&listed.name, names, [], prefix)?;
    }
    check_texts(
        &options.name,
        errors.iter().chain(classes.iter().map(|one| &one.name)),
        [],
        prefix,
    )?;
    check_methods(&options.name, &description.methods.iter().collect::<Vec<_>>(), types)?;
    (0..classes.len()).try_for_each(|class| check_methods(&classes[class].name, &description.methods_of(class), types))
}

fn refusal(name: &str, cause: &str, fix: &str) -> String {
    format!(
        "cannot generate Java for \"{:.80}\": {cause}; {fix}",
        name.escape_debug().to_string()
    )
}

fn has_options(method: &Method) -> bool {
    method.takes_more || method.parameters.iter().any(|one| one.is_optional)
}

fn check_parameters(description: &Description, method: &Method) -> Result<(), String> {
    let required = method.parameters.iter().filter(|one| !one.is_optional);
    let slots: usize = required
        .map(|one| 1 + usize::from(matches!(one.kind, Type::Int64 | Type::Double)))
        .sum();
    // The longest overload also has `this` and a `Control`.
    let room = MAX_SLOTS - 2 - usize::from(has_options(method)) - usize::from(may_download(description, method));
    let cause = if slots > room {
        format!(
            "its required parameters take {slots} slots, two for each long or double, and the JVM has room for {room}"
        )
    } else if method.parameters.len() > MAX_PARAMETERS {
        format!("it has more than {MAX_PARAMETERS} parameters")
    } else {
        return Ok(());
    };
    Err(refusal(&method.name, &cause, "group some parameters in a record"))
}

/// `prefix` is the length of the main interface's full name, with which the name of each generated class starts.
fn check_texts<'a>(
    owner: &String,
    names: impl IntoIterator<Item = &'a String>,
    kinds: impl IntoIterator<Item = &'a Type>,
    prefix: usize,
) -> Result<(), String> {
    let is_long = |name: &String| name.chars().count() > MAX_NAME_CHARS;
    if is_long(owner) || names.into_iter().any(is_long) {
        let cause = format!("one of its names has more than {MAX_NAME_CHARS} characters");
        return Err(refusal(owner, &cause, "shorten that name"));
    }
    if kinds
        .into_iter()
        .map(|kind| signature_bytes(kind, prefix))
        .sum::<usize>()
        > MAX_CONSTANT
    {
        return Err(refusal(
            owner,
            "its types have too many parts for the JVM",
            "simplify them",
        ));
    }
    Ok(())
}

/// Estimates a type's length in a generic signature.
fn signature_bytes(kind: &Type, prefix: usize) -> usize {
    let own = match kind {
        Type::Handle(_) | Type::Record(_) | Type::Enum(_) => prefix + 120,
        Type::Tuple(items) if items.len() > MAX_FIELDS => return 20,
        Type::Tuple(_) => prefix + 20,
        _ => 40,
    };
    own + kind
        .parts()
        .into_iter()
        .map(|part| signature_bytes(part, prefix))
        .sum::<usize>()
}

/// Estimates the constants of the largest class that has these methods.
fn check_methods(owner: &str, methods: &[&Method], types: usize) -> Result<(), String> {
    let parameters = || methods.iter().flat_map(|method| &method.parameters);
    let names: HashSet<_> = parameters().map(|one| &one.name).collect();
    let kinds: HashSet<_> = (parameters().map(|one| &one.kind))
        .chain(methods.iter().map(|method| &method.result))
        .collect();
    let own: usize = methods
        .iter()
        .map(|method| if has_options(method) { 24 } else { 10 })
        .sum();
    if own + 2 * names.len() + 10 * kinds.len() + 2 * types > MAX_CONSTANT {
        let cause = format!("the JVM has no room for its {} methods in one class", methods.len());
        return Err(refusal(owner, &cause, "move some of them to a class of handles"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn named(count: usize, kind: &str) -> Vec<Value> {
        (0..count)
            .map(|index| json!({"name": format!("n{index}"), "type": kind}))
            .collect()
    }

    fn checked(methods: &Value, classes: usize) -> Result<(), String> {
        let types = json!({"language": "python", "methods": methods, "classes": named(classes, "")});
        let options = Options {
            package: None,
            name: "Shop".to_owned(),
            client: None,
        };
        check(&Description::parse(&types).unwrap(), &options)
    }

    #[test]
    fn a_refusal_says_what_is_too_large() {
        let taking = |count, kind| json!([{"name": "f", "parameters": named(count, kind)}]);
        assert_eq!(checked(&taking(253, "text"), 0), Ok(()));
        let pairs = (0..12).fold("int".to_owned(), |part, _| format!("tuple<{part}, {part}>"));
        let with_more = json!([{"name": "f", "parameters": named(253, "text"), "more": true}]);
        let optional = (0..=MAX_PARAMETERS).map(|index| json!({"name": format!("n{index}"), "optional": true}));
        let with_options = json!([{"name": "f", "parameters": optional.collect::<Vec<_>>()}]);
        for (result, part) in [
            (checked(&with_more, 0), "has room for 252"),
            (checked(&with_options, 0), "more than 2000 parameters"),
            (
                checked(&taking(254, "text"), 0),
                "\"f\": its required parameters take 254 slots",
            ),
            (checked(&taking(127, "double"), 0), "254 slots"),
            (checked(&taking(1, &pairs), 0), "too many parts"),
            (checked(&json!([{"name": "f".repeat(70_000)}]), 0), "one of its names"),
            (checked(&json!(named(7000, "")), 0), "its 7000 methods"),
            (checked(&json!([]), MAX_CLASSES + 1), "this many types"),
        ] {
            assert!(result.as_ref().is_err_and(|error| error.contains(part)), "{result:?}");
        }
    }
}
