//! `--methods`.

use serde_json::json;
use zhit_codegen::{Language, Options};
use zhit_core::protocol::{Moment, Status};

use super::{Call, Conversation, Format, talk};
use crate::client::call::Listing;

#[test]
fn the_text_merges_the_types_of_python_methods_and_json_adds_them() {
    let lines = [
        (
            "f(a, /, b=..., *rest, c, **more)",
            "f(text a, /, int64? b=..., *rest, c, **more) -> map<text>",
        ),
        ("plain(a)", "plain(a)"),
        ("native(...)", "native(...)"),
        ("A.get()", "A.get() -> bool"),
        ("B.get()", "B.get() -> bool"),
        ("C.get()", "C.get() -> text"),
        // D has two candidates, and the second A is another class with the same name.
        ("D.get()", "D.get()"),
        ("A.get()", "A.get()"),
    ];
    let parameters =
        json!([{"name": "a", "type": "text"}, {"name": "b", "type": "int64?"}, {"name": "c", "type": "any"}]);
    let methods = json!([
        {"name": "f", "parameters": parameters, "result": "map<text>"},
        {"name": "plain", "parameters": [{"name": "a", "type": "any"}], "result": "generator<any>"},
        {"name": "native", "parameters": [], "more": true},
        {"class": "A", "name": "get", "parameters": [], "result": "bool"},
        {"class": "C", "name": "get", "parameters": [], "result": "text"},
    ]);
    let classes =
        json!([{"name": "B", "bases": ["A"]}, {"name": "C", "bases": ["A"]}, {"name": "D", "bases": ["B", "C"]}]);
    let bare = lines.map(|(bare, _)| bare);
    let reply = |language: &str| {
        let types = json!({"language": language, "methods": methods, "classes": classes});
        format!("{{\"value\":{},\"types\":{types}}}\n", json!(bare))
    };
    let list = |language: &str, format: Format| talk(Call::default(), format, &[reply(language)]).unwrap();
    let text = list("python", Format::Text);
    assert_eq!(text.requests, [r#"{"do":"list","accept":["types"]}"#]);
    assert_eq!(text.stdout.lines().collect::<Vec<_>>(), lines.map(|(_, typed)| typed));
    assert_eq!(list("c", Format::Text).stdout.lines().collect::<Vec<_>>(), bare);
    let json = list("python", Format::Json);
    assert_eq!(json.requests, [r#"{"do":"list","accept":["types","docs"]}"#]);
    assert_eq!(json.stdout, reply("python"));
}

#[test]
fn json_has_no_types_if_the_server_sends_none() {
    let reply = "{\"value\":[\"f()\"]}\n";
    assert_eq!(talk(Call::default(), Format::Json, &[reply]).unwrap().stdout, reply);
}

fn generating() -> Call {
    let options = Options {
        package: None,
        name: "Shop".to_owned(),
        client: None,
    };
    Call {
        listing: Some(Listing::Code(Language::TypeScript, options)),
        ..Call::default()
    }
}

#[test]
fn code_is_generated_from_decoded_types() {
    let types = json!({"language": "python", "methods": [{"name": {"$": "str", "v": 0}, "result": "text"}]});
    let reply = format!("{}\ngreet", json!({"value": [], "types": types, "buffers": [5]}));
    let talked = talk(generating(), Format::Text, &[reply]).unwrap();
    assert_eq!(talked.requests, [r#"{"do":"list","accept":["types","docs"]}"#]);
    let code = talked.stdout;
    let interface = "export interface Shop {\n  greet(options?: zhit.AskOptions): Promise<string>;\n}\n";
    assert!(code.contains(interface), "{code}");
}

#[test]
fn no_code_is_generated_without_valid_types() {
    for (reply, why) in [
        (json!({"value": ["f()"]}), "the server does not describe its types"),
        (json!({"value": [], "types": 7}), "cannot read the server's types"),
    ] {
        let (mut conversation, _) = Conversation::start(generating(), Format::Text);
        conversation.on_bytes(format!("{reply}\n").into()).unwrap();
        conversation.on_end(Moment::ZERO, Status::Ok).unwrap();
        conversation.print(&mut |_, bytes| panic!("printed {bytes:?}"));
        assert!(conversation.refusal().unwrap().contains(why), "{reply}");
    }
}

#[test]
fn an_old_list_is_read_as_people_save_it() {
    let saved = json!({"value": ["zählen()"], "types": {"language": "c", "methods": [{"name": "zählen"}]}});
    let expected = Listing::since(saved.to_string().into()).unwrap();
    let windows = format!("\u{feff}{saved:#}\n").replace('\n', "\r\n");
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [utf16, windows.into(), saved["types"].to_string().into()] {
        assert_eq!(Listing::since(file), Ok(expected.clone()));
    }
}

#[test]
fn a_wrong_file_is_no_old_list() {
    for (file, why) in [
        (&b"\r\n"[..], "the file is empty"),
        (b"words(page)\n", "it is not JSON"),
        (br#"{"types": {"language": "c", "methods": []}}{}"#, "it is not JSON"),
        (b"{\n\xe4", "neither UTF-8 nor UTF-16 at line 2"),
        (br#"{"error": {"message": "no reply"}}"#, "a command that failed"),
        (br#"{"value": ["f()"]}"#, "it lists no types"),
        (br#"{"changes": []}"#, "it lists no types"),
        (br#"{"types": {"language": "c"}}"#, "missing field `methods`"),
    ] {
        let error = Listing::since(file.to_vec()).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}
