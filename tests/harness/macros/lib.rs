//! Implements the `#[test]` attribute of the `harness` crate.

use proc_macro::{Delimiter, TokenStream, TokenTree};

/// Attributes of Rust's built-in harness that would have no effect here, each with what to do instead.
const UNSUPPORTED: [(&str, &str); 2] = [
    ("ignore", "move the test to the wide or release tier"),
    ("should_panic", "use std::panic::catch_unwind"),
];

/// Declares a test, which runs in a process of its own. Each argument is a method of `harness::Test`, as in
/// `#[test(alone, wide("long storms"))]`.
///
/// # Panics
/// If the item is not a function, or has `#[ignore]` or `#[should_panic]`.
#[proc_macro_attribute]
pub fn test(arguments: TokenStream, mut function: TokenStream) -> TokenStream {
    reject_unsupported_attributes(function.clone());
    let is_keyword = |token: &TokenTree| matches!(token, TokenTree::Ident(word) if word.to_string() == "fn");
    let name = function
        .clone()
        .into_iter()
        .skip_while(|token| !is_keyword(token))
        .nth(1);
    let name = name.expect("#[test] must stand before a function");
    let calls: String = arguments.to_string().split_terminator(',').map(call).collect();
    let entry = format!(
        "::harness::submit! {{
            ::harness::Declared(|| ::harness::Test::of_function(concat!(module_path!(), \"::{name}\"), {name}){calls})
        }}"
    );
    function.extend(entry.parse::<TokenStream>().expect("valid tokens"));
    function
}

fn reject_unsupported_attributes(function: TokenStream) {
    for token in function {
        let TokenTree::Group(group) = token else { continue };
        if group.delimiter() != Delimiter::Bracket {
            continue;
        }
        let first_word = group.stream().into_iter().next().map(|word| word.to_string());
        for (attribute, advice) in UNSUPPORTED {
            assert!(
                first_word.as_deref() != Some(attribute),
                "cannot use #[{attribute}]: the #[test] of this project does not read it; {advice}"
            );
        }
    }
}

/// `alone` becomes `.alone()`, and `wide("wine")` becomes `.wide("wine")`.
fn call(argument: &str) -> String {
    let brackets = if argument.ends_with(')') { "" } else { "()" };
    format!(".{argument}{brackets}")
}
