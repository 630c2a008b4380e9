//! The attribute `#[test]` of the crate `harness`.

use proc_macro::{TokenStream, TokenTree};

/// Declares a test, which runs in a process of its own. With `#[test(alone)]`, no other test runs at the same time.
///
/// # Panics
/// If the item is not a function, or the argument is not `alone`.
#[proc_macro_attribute]
pub fn test(argument: TokenStream, mut function: TokenStream) -> TokenStream {
    let is_alone = match argument.to_string().as_str() {
        "" => false,
        "alone" => true,
        other => panic!("unknown argument {other}: write #[test] or #[test(alone)]"),
    };
    let is_keyword = |token: &TokenTree| matches!(token, TokenTree::Ident(word) if word.to_string() == "fn");
    let name = function
        .clone()
        .into_iter()
        .skip_while(|token| !is_keyword(token))
        .nth(1);
    let name = name.expect("#[test] must stand before a function");
    let entry = format!(
        "::harness::submit! {{
            ::harness::Declared {{ path: concat!(module_path!(), \"::{name}\"), run: {name}, is_alone: {is_alone} }}
        }}"
    );
    function.extend(entry.parse::<TokenStream>().expect("valid tokens"));
    function
}
