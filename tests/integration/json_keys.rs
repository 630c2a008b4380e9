//! The man pages document every key that `--format json` prints, and no others.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use rustix::process::Signal;
use serde_json::Value;
use support::host::{Ended, Host, eventually, signal};
use support::manual::json_objects;
use zhit::cli;

/// A handler that replies with text, invalid UTF-8 or an error, depending on the request.
const SCRIPT: &str = r"
    case $(cat) in
        text) echo hello;;
        bytes) printf '\377';;
        *) echo 'fail 3 no such request' >&3;;
    esac";

/// Identifies a type of JSON object by the command that prints it and its `kind` field. A client's replies have no
/// `kind`.
type Kind = (&'static str, Option<String>);

#[derive(Default)]
struct Keys {
    /// The documented keys of each kind, with their descriptions.
    documented: BTreeMap<Kind, BTreeMap<&'static str, &'static str>>,
    printed: BTreeMap<Kind, BTreeSet<String>>,
}

impl Keys {
    fn documented() -> Self {
        let mut all = Self::default();
        for command in ["client", "broadcast", "ping"] {
            for (_, text) in json_objects(command) {
                let entries = cli::pairs(text);
                let keys = entries.flat_map(|(keys, meaning)| keys.split(", ").map(move |key| (key, meaning)));
                let keys: BTreeMap<_, _> = keys.collect();
                let kind = keys.get("kind").map(|kind| (*kind).to_owned());
                all.documented.entry((command, kind)).or_default().extend(keys);
            }
        }
        all
    }

    /// Records the keys of every object that a command printed.
    fn add(&mut self, command: &'static str, ended: &Ended) {
        for line in ended.text().lines() {
            self.add_object(command, &serde_json::from_str(line).expect("JSON"));
        }
    }

    fn add_object(&mut self, command: &'static str, object: &Value) {
        let kind = object["kind"].as_str().map(str::to_owned);
        let mut keys = BTreeSet::new();
        self.add_keys(command, object, "", &mut keys);
        self.printed.entry((command, kind)).or_default().extend(keys);
    }

    /// Collects the key paths in `value`, such as `workers[].pid`. Nested objects that have a `kind` are recorded
    /// separately.
    fn add_keys(&mut self, command: &'static str, value: &Value, path: &str, keys: &mut BTreeSet<String>) {
        match value {
            Value::Object(_) if !path.is_empty() && value["kind"].is_string() => self.add_object(command, value),
            // libraries/call-extensions.md specifies the keys inside `types`.
            Value::Object(entries) if path != "types" => {
                for (key, value) in entries {
                    let path = if path.is_empty() {
                        key.clone()
                    } else {
                        format!("{path}.{key}")
                    };
                    self.add_keys(command, value, &path, keys);
                }
            }
            Value::Array(items) if items.iter().any(Value::is_object) => {
                keys.insert(path.to_owned());
                for item in items {
                    self.add_keys(command, item, &format!("{path}[]"), keys);
                }
            }
            _ => {
                keys.insert(path.to_owned());
            }
        }
    }

    #[track_caller]
    fn assert_equal(&self) {
        for (kind, printed) in &self.printed {
            let documented = self.documented.get(kind);
            let documented = documented.unwrap_or_else(|| panic!("no man page documents {kind:?}"));
            for key in printed {
                // A nested key also counts as documented if the description of its parent mentions it.
                let is_in_text = key.rsplit_once('.').is_some_and(|(object, key)| {
                    let words = documented
                        .get(object)
                        .map(|text| text.split(|c: char| !c.is_alphanumeric() && c != '_'));
                    words.into_iter().flatten().any(|word| word == key)
                });
                assert!(
                    documented.contains_key(&**key) || is_in_text,
                    "{kind:?} does not document {key}"
                );
            }
        }
        for (kind, documented) in &self.documented {
            let printed = self
                .printed
                .get(kind)
                .unwrap_or_else(|| panic!("no command prints {kind:?}"));
            for key in documented.keys() {
                let is_printed = |path: &String| path == key || path.starts_with(&format!("{key}."));
                assert!(
                    printed.iter().any(is_printed),
                    "{kind:?} documents {key}, but no command prints it"
                );
            }
        }
    }
}

fn add_keys_of_calls(keys: &mut Keys) {
    let host = Host::serving(1, &["--server", "--", &crate::calls::server()]);
    for method in ["create", "numbers", "fail"] {
        keys.add("client", &host.client(&["--json", "--call", method]).run());
    }
    let listed = host.client(&["--json", "--methods"]).run();
    keys.add("client", &listed);
    let released = host.room().join("released.json");
    fs::write(&released, listed.text()).expect("cannot save the list");
    let compare = ["--json", "--methods", "--compare", released.to_str().expect("a path")];
    keys.add("client", &host.client(&compare).run().code(0));
    host.stop();
}

/// Adds the keys that `zhit ping` prints after the workers have replaced a hung broker.
fn add_keys_of_incident(keys: &mut Keys) {
    let mut host = Host::new();
    host.start_worker(&["--server", "--", support::site::server()]);
    host.wait_for_slots(1);
    signal(host.elected_broker().expect("a broker"), Signal::STOP);
    eventually("a new broker", || {
        host.incident().filter(|incident| incident.contains("; killed; pid"))
    });
    host.wait_for_slots(1);
    host.wait_for("the worker's heartbeat", |pong| {
        pong.workers.iter().any(|worker| !worker.processes.list.is_empty())
    });
    keys.add("ping", &host.zhit(&["ping", "--format", "json"]).run().code(0));
    host.stop();
}

fn add_keys_of_listener(keys: &mut Keys) {
    let host = Host::serving(1, &["--", "cat"]);
    let listener = support::site::listen(&host, "app.sock", &[]);
    host.wait_for("the listener's heartbeat", |pong| {
        pong.state.iter().any(|state| !state.listeners.is_empty())
    });
    keys.add("ping", &host.zhit(&["ping", "--format", "json"]).run().code(0));
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

fn add_keys_of_running_broadcast(keys: &mut Keys) {
    let host = Host::serving(
        1,
        &[
            "--on-broadcast",
            "printf 'x\\n\\374\\n'; until [ -e $ROOM/go ]; do sleep 0.01; done",
        ],
    );
    let stream = host.zhit(&["broadcast", "--stream", "--format", "jsonl", "x"]).start();
    host.wait_for("the broadcast", |pong| pong.has_broadcasts);
    let ping = host.zhit(&["ping", "--format", "json"]).run().code(0);
    assert_eq!(
        ping.text().lines().count(),
        2,
        "scripts expect only a probe and a summary"
    );
    keys.add("ping", &ping);
    host.make_file("go");
    keys.add("broadcast", &stream.wait().code(0));
    keys.add("broadcast", &host.zhit(&["broadcast", "--json", "x"]).run().code(0));
    let call = ["broadcast", "--format", "jsonl", "--call", "x"];
    keys.add("broadcast", &host.zhit(&call).run().code(1));
    host.stop();
}

#[test]
fn man_pages_document_all_keys_of_json_output() {
    let mut keys = Keys::documented();
    add_keys_of_calls(&mut keys);
    add_keys_of_incident(&mut keys);
    add_keys_of_listener(&mut keys);
    add_keys_of_running_broadcast(&mut keys);

    let mut host = Host::new();
    host.start_worker(&["--", "sh", "-c", SCRIPT]);
    host.wait_for_slots(1);
    let replies = host.client(&["--format", "json", "text", "bytes", "other"]).run();
    keys.add("client", &replies.code(1));
    for format in ["json", "jsonl"] {
        let ended = host.zhit(&["broadcast", "--format", format, "stats"]).run();
        keys.add("broadcast", &ended.code(0));
    }
    for arguments in [&[][..], &["alpha/w1"], &["--vote"], &["--hops", "--count", "2"]] {
        let ended = host.zhit(&[&["ping", "--format", "json"], arguments].concat()).run();
        keys.add("ping", &ended.code(0));
    }
    host.stop();

    let mut host = Host::new();
    host.start_broker(&[]).signal(Signal::STOP);
    let unanswered = host.zhit(&["ping", "--wait", "100ms", "--format", "json"]).run();
    keys.add("ping", &unanswered.code(3));
    host.broker().signal(Signal::CONT);
    host.stop();

    keys.assert_equal();
}
