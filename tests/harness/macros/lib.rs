//! The attribute `#[test]` of the crate `harness`.

use proc_macro::{TokenStream, TokenTree};

/// Declares a test, which runs in a process of its own. Each argument is a method of `harness::Test`, as in
/// `#[test(alone, wide("long storms"))]`.
///
/// # Panics
/// If the item is not a function.
#[proc_macro_attribute]
pub fn test(arguments: TokenStream, mut function: TokenStream) -> TokenStream {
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

/// `alone` becomes `.alone()`, and `wide("wine")` becomes `.wide("wine")`.
fn call(argument: &str) -> String {
    let brackets = if argument.ends_with(')') { "" } else { "()" };
    format!(".{argument}{brackets}")
}
