#![allow(clippy::unwrap_used, reason = "a test that cannot go on may panic")]

use std::assert_matches;
use std::fs;
use std::path::{Path, PathBuf};

use zhit_core::protocol::SocketFraming;

use super::*;
use crate::layout::{ServerAddress, ServerSource};

/// The files of invalid layouts, one per topic.
fn topics() -> impl Iterator<Item = PathBuf> {
    let room = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .map(|top| top.join("tests/layouts"))
        .find(|room| room.exists())
        .expect("the folder tests/layouts");
    let files = fs::read_dir(room).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|path| !path.ends_with("digests.txt"))
}

/// A case consists of a line `== NAME`, the layout, and `=> MESSAGE`. The layout is exactly the bytes between them, so
/// if it has no final line break, the arrow is on its last line.
///
/// `ZHIT_LAYOUTS_WRITE=1 cargo test --lib wrong_layouts` writes the current messages.
#[test]
fn wrong_layouts_have_messages_that_say_what_to_do() {
    let writes = std::env::var_os("ZHIT_LAYOUTS_WRITE").is_some();
    let mut count = 0;
    for path in topics() {
        let file = fs::read_to_string(&path).unwrap();
        let mut parts = file.split("\n== ");
        let mut current = parts.next().unwrap().to_owned();
        assert!(!current.contains("== "), "{} must begin with a comment", path.display());
        for case in parts {
            let (name, rest) = case.split_once('\n').unwrap_or((case, ""));
            let (text, expected) = rest.split_once("=> ").unwrap_or((rest, ""));
            let said = match parse("layout.yaml", text, None) {
                Ok(layout) => panic!("{}, {name}: {layout:?}", path.display()),
                Err(error) => error,
            };
            if !writes {
                assert_eq!(said, expected.trim_end_matches('\n'), "{}, {name}", path.display());
            }
            current.extend(["\n== ", name, "\n", text, "=> ", &said, "\n"]);
            count += 1;
        }
        if writes {
            fs::write(&path, current).unwrap();
        }
    }
    assert!(count >= 160, "{count}");
}

/// The examples at the top of the repository.
#[test]
fn the_examples_are_read() {
    let text = include_str!("../../examples.yaml");
    let read = |cluster| parse("examples.yaml", text, Some(cluster)).unwrap();
    let desk = read("desk");
    assert!(desk.hosts.is_empty(), "one host, whatever its name");
    let render = &desk.pools["render"].settings.worker;
    assert_eq!(
        (render.slots, render.grace),
        (Some(PoolSize::Fixed(4)), Some(Duration::from_secs(30)))
    );
    assert_matches!(&desk.pools["sessions"].handler, Handler::Coprocess { warm: 1, .. });
    let Handler::Server(pages) = &desk.pools["pages"].handler else {
        panic!("a server");
    };
    assert_eq!(pages.server_settings().max_hits, Some(10_000));
    let Handler::Server(sql) = &desk.pools["sql"].handler else {
        panic!("a server");
    };
    assert_matches!(&sql.source, ServerSource::Connected(ServerAddress::Path(_)));
    assert_eq!(sql.framing, SocketFraming::Raw);
    assert_eq!(read("demo").hosts.len(), 3);
    let farm = read("farm");
    assert_eq!(farm.hosts.len(), 3);
    assert_eq!(farm.hosts["alpha"].direct_ports, Some(7430..=7499));
    assert!(farm.insecure && farm.timing.interval == Some(Duration::from_millis(500)));
    let error = parse("examples.yaml", text, None).unwrap_err();
    assert!(error.contains("several clusters") && error.contains("desk"), "{error}");
    let error = parse("examples.yaml", text, Some("none")).unwrap_err();
    assert!(error.contains("there is no cluster none"), "{error}");
}

#[test]
fn unreadable_files_are_refused() {
    let room = tempfile::tempdir().unwrap();
    let path = room.path().join("layout.yaml");
    let refused = |expected: &str| {
        let error = read_file(&path, "correct it").unwrap_err();
        assert!(error.contains(expected), "{error}");
    };
    refused("No such file or directory (os error 2); correct it");
    std::os::unix::fs::symlink("/mnt/gone/layout.yaml", &path).unwrap();
    refused("it is a link to /mnt/gone/layout.yaml, which does not exist");
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    refused("it is a directory: replace it with the file");
    fs::remove_dir(&path).unwrap();
    fs::write(&path, b"cluster: a\npools: \xff").unwrap();
    refused("layout.yaml:2:8: this is not UTF-8 text");
    fs::write(&path, vec![b'#'; LAYOUT_BYTES_MAX + 1]).unwrap();
    refused("exceeds the 1 MiB limit");
    fs::write(&path, vec![b'#'; LAYOUT_BYTES_MAX]).unwrap();
    assert!(read_file(&path, "correct it").is_ok());
}

#[test]
fn a_guest_without_a_key_is_admitted_by_listeners_but_by_no_broker() {
    for insecure in [false, true] {
        let text = format!("cluster: a\ninsecure: {insecure}\naccess: {{web1: {{pools: [render]}}}}");
        let layout = parse("layout", &text, None).unwrap();
        let names: Vec<_> = layout.guests().map(|guest| guest.name).collect();
        assert_eq!(names, ["web1"]);
        assert!(layout.principals().is_empty());
    }
}

#[test(wide("CPU time"))]
fn the_number_of_guests_without_a_key_is_limited() {
    let read = |count: usize| {
        let guests: Vec<_> = (0..count)
            .map(|number| format!("  web{number}: {{pools: [a]}}\n"))
            .collect();
        parse("layout", &format!("cluster: a\naccess:\n{}", guests.concat()), None)
    };
    read(4000).unwrap();
    let error = read(4001).unwrap_err();
    assert!(error.contains("at most 4000 guests without a key"), "{error}");
}

/// Users may have stored such files. Only their size is limited.
#[test]
fn a_file_can_be_full_of_any_values_texts_and_comments() {
    for (start, repeated, end) in [
        ("", "# a, b: c\n", ""),
        ("pools:\n  p:\n    handler: |\n", "      echo a, b: c\n", ""),
        ("pools:\n  p:\n    handler: [cat", ",1234567", "]\n"),
    ] {
        let count = LAYOUT_BYTES_MAX / repeated.len() - 10;
        let text = format!("cluster: a\n{start}{}{end}", repeated.repeat(count));
        assert!(parse("l", &text, None).is_ok(), "{repeated}");
    }
    let brackets = "[".repeat(500);
    let text = format!("cluster: a\npools:\n  p: {{handler: 'echo {brackets}'}}\n");
    assert!(parse("l", &text, None).is_ok());
}

/// An alias takes no space in the file, but its value takes memory.
#[test]
fn pools_can_share_a_long_text() {
    let script = "echo a; ".repeat(2000);
    let pools: Vec<String> = (0..500).map(|number| format!("  p{number}: *p\n")).collect();
    let pools = pools.concat();
    let text = format!("cluster: a\npools:\n  p: &p {{handler: '{script}'}}\n{pools}");
    assert_eq!(parse("l", &text, None).unwrap().pools.len(), 501);
}

/// The parser would need minutes for them.
#[test]
fn nested_brackets_are_refused_at_once() {
    for line in ["[", "[a,\n", "{a: "] {
        let error = parse("l", &format!("cluster: {}", line.repeat(10_000)), None).unwrap_err();
        assert_eq!(error, "l: the brackets are nested too deeply: close each of them");
    }
}

/// A pipe can be read only once, but the layout is read again after SIGHUP, and by the broker.
#[test]
fn the_text_of_a_pipe_is_kept() {
    let (reader, mut writer) = std::io::pipe().unwrap();
    std::io::Write::write_all(&mut writer, b"cluster: a\n").unwrap();
    drop(writer);
    let path = PathBuf::from(format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&reader)));
    for _ in 0..2 {
        assert_eq!(read_file(&path, "correct it").as_deref(), Ok("cluster: a\n"));
    }
    let copy = copy_of_stream(&path).unwrap().unwrap();
    assert_eq!(std::io::read_to_string(copy).unwrap(), "cluster: a\n");
    assert!(copy_of_stream(Path::new("/etc/zhit/layout.yaml")).is_none());
}

/// The same layout as people, editors and spreadsheets write it.
#[test]
fn usual_forms_are_read_alike() {
    const KEY: &str = "zhit1jh42dunvxt0ttzdwx4ldktmpfdcd4g8g0fyaeqwdec2g4ejlspcqs4d9la";
    let clean = format!(
        "cluster: farm
hosts:
  alpha: {{address: '10.0.0.1:7420', key: {KEY}, direct_ports: 7430-7499}}
pools:
  render: {{handler: [sort, -n], slots: 4, framing: lines, limits: {{frame_max: 64KiB}}}}
  sql: {{handler: {{connect: 'localhost:5432'}}, tags: [db]}}
client: {{pool: render, wait: 5m, ttl: 15s}}
access: {{ann: {{key: zhit1r6pxsfjruc7mjpngzeehew2urpf6efcl4qa9k6kkv2ru9pcr6qvq43mmg7, operator: true}}}}
"
    );
    let expected = parse("layout", &clean, None).unwrap();
    let wrapped = format!("key: >\n      {}\n      {}\n", &KEY[..40], &KEY[40..]);
    let changes: &[(&str, &str)] = &[
        ("\n", "\r\n"),
        ("access:", "---\naccess:"),
        (KEY, &KEY.to_uppercase()),
        (KEY, &format!("'\"{KEY}\"  # alpha'")),
        (KEY, &format!("\"{}\\u200b{}\"", &KEY[..30], &KEY[30..])),
        (
            &format!("{{address: '10.0.0.1:7420', key: {KEY}, direct_ports: 7430-7499}}"),
            &format!("\n    address: 10.0.0.1:7420\n    direct_ports: 7430–7499\n    {wrapped}"),
        ),
        ("'10.0.0.1:7420'", "tcp://10.0.0.1:7420"),
        ("'10.0.0.1:7420'", "10.0.0.1:7420/"),
        ("'localhost:5432'", "tcp://localhost:5432/"),
        ("wait: 5m", "wait: 5 MIN"),
        ("wait: 5m", "wait: ' 5m '"),
        ("wait: 5m", "wait: “5m”"),
        ("pool: render", "pool: \" render\\u00a0\""),
        ("slots: 4", "slots: '4'"),
        ("slots: 4", "slots: 4.0"),
        ("framing: lines", "framing: Lines"),
        ("64KiB", "64 kib"),
        ("operator: true", "operator: yes"),
        ("operator: true", "operator: 'True'"),
        (
            "render: {handler: [sort, -n]",
            "render: {<<: {handler: [sort, -n], slots: 9}",
        ),
        ("  sql: ", "  <<: {sql: {handler: [cat]}}\n  sql: "),
        ("tags: [db]", "<<: [{tags: [db]}, {tags: [x], handler: [cat]}]"),
    ];
    for (before, after) in changes.iter().filter(|(before, _)| *before != "access:") {
        assert!(clean.contains(before), "{before}");
        let text = clean.replace(before, after);
        assert_eq!(parse("layout", &text, None), Ok(expected.clone()), "{text}");
    }
    for text in [
        format!("---\n{clean}---\n"),
        format!("{clean}...\n"),
        format!("%YAML 1.1\n---\n{clean}"),
    ] {
        assert_eq!(parse("layout", &text, None), Ok(expected.clone()), "{text}");
    }
}

/// A stored layout must open whole.
#[test]
fn doubtful_values_are_errors_only_in_new_layouts() {
    let text = "cluster: a\npools:\n  p: {handler: {connect: 'http://localhost:80'}, grace: 5M}\n";
    let error = parse("l", text, None).unwrap_err();
    assert!(error.starts_with("l:3:26: pools.p.handler.connect: "), "{error}");
    let (layouts, warnings) = parse_stored("l", text).unwrap();
    assert_eq!(warnings, [error + ". The old meaning applies until you correct it"]);
    let pool = &layouts["a"].pools["p"];
    let path = ServerAddress::Path("http://localhost:80".into());
    assert_eq!(pool.handler, Handler::connected(path));
    assert_eq!(pool.settings.worker.grace, Some(Duration::from_secs(13_150_080)));
    assert!(parse("l", text, None).is_err(), "the next layout is new again");
    assert!(parse_stored("l", "cluster: a\nclient: {wait: 5}\n").is_err());
}

#[test]
fn the_host_whose_address_is_here_is_found() {
    let text = "cluster: c\nhosts:\n  there: 192.0.2.1:7420\n  here: 127.0.0.1:7420\ninsecure: true\n";
    let (layouts, _) = parse_stored("l", text).unwrap();
    assert_eq!(layouts["c"].host_here(), Some("here"));
    for (address, here) in [
        ("127.0.0.2", true),
        ("[::1]", true),
        ("192.0.2.1", false),
        ("[2001:db8::1]", false),
    ] {
        let text = format!("cluster: c\nhosts: {{a: \"{address}:7420\"}}\ninsecure: true\n");
        assert_eq!(
            parse("l", &text, None).unwrap().host_here().is_some(),
            here,
            "{address}"
        );
    }
}

fn refusal(read: fn(&str) -> Result<Duration, String>, text: &str) -> String {
    read(text).expect_err("a refusal")
}

#[test]
fn durations_need_units_that_are_clear() {
    assert_eq!(Span::read("250ms"), Ok(Duration::from_millis(250)));
    assert_eq!(Span::read("1m 30s"), Ok(Duration::from_secs(90)));
    assert_eq!(Span::read("2 Hours"), Ok(Duration::from_secs(7200)));
    assert_eq!(Span::read("5months"), Ok(Duration::from_secs(13_150_080)));
    for bare in ["5", "0.1", "1.5", " 5 ", "+5"] {
        let error = format!("{:?} has no unit: write 5s, 250ms or 2m", bare.trim());
        assert_eq!(refusal(Span::read, bare), error);
    }
    for text in ["", "abc", "-5s", "5 parsecs", "99999999999999999999s", "5s!"] {
        let error = format!("invalid duration {text:?}: write 5s, 250ms or 2m");
        assert_eq!(refusal(Span::read, text), error);
    }
    for text in ["5M", "1h 5M", "5M3S"] {
        let error = refusal(SpanOrZero::read, text);
        let minutes = text.replace('M', "m");
        assert!(error.contains(&format!("write {minutes:?} for minutes")), "{error}");
    }
}

#[test]
fn durations_have_bounds() {
    assert_eq!(refusal(Span::read, "0s"), "\"0s\" is too short: the minimum is 1ms");
    assert_eq!(
        refusal(SpanOrZero::read, "1ns"),
        "\"1ns\" is too short: the minimum is 1ms"
    );
    assert_eq!(SpanOrZero::read("0s"), Ok(Duration::ZERO));
    assert_eq!(SpanOrZero::read("0"), Ok(Duration::ZERO));
    assert_eq!(refusal(Span::read, "0"), "\"0\" is too short: the minimum is 1ms");
    assert_eq!(
        refusal(Period::read, "2days"),
        "\"2days\" is too long: the maximum is 24h"
    );
    assert_eq!(
        refusal(Period::read, "1ms"),
        "\"1ms\" is too short: the minimum is 20ms"
    );
}

/// In YAML, `+7` is the number 7, and `0x10` is 16.
#[test]
fn words_and_names_stay_as_they_are_written() {
    let text =
        "cluster: c\npools:\n  0x10: {handler: [find, -mtime, +7, -0, 0x1F, 1.10, true]}\nclient: {pool: 0x10}\n";
    let layout = parse("layout", text, None).unwrap();
    let words = ["find", "-mtime", "+7", "-0", "0x1F", "1.10", "true"];
    assert_eq!(
        layout.pools["0x10"].handler,
        Handler::Command(words.map(Into::into).to_vec())
    );
    assert_eq!(layout.client.pool.as_deref(), Some("0x10"));
}

#[test]
fn a_server_can_be_stopped_before_the_next_one_starts() {
    let stops_first = |key: &str| {
        let text = format!("cluster: desk\npools:\n  a:\n    handler: {{server: [./server]{key}}}\n");
        parse("layout.yaml", &text, None).unwrap().pools["a"]
            .handler
            .server_settings()
            .stops_first
    };
    assert!(stops_first(", stop_first: true") && !stops_first(""));
}

#[test]
fn the_keys_of_other_tools_get_a_suggestion() {
    for (key, meant) in [("command", "handler"), ("workers", "slots")] {
        let error = parse("l", &format!("cluster: a\npools: {{p: {{{key}: 2}}}}"), None).unwrap_err();
        assert!(error.ends_with(&format!("did you mean \"{meant}\"?")), "{error}");
    }
}

/// Hosts of different releases compare their digests.
#[test]
fn layouts_keep_the_digests_that_releases_computed() {
    let file = include_str!("../../tests/layouts/digests.txt");
    let cases: Vec<&str> = file.split("\n== ").skip(1).collect();
    assert!(cases.len() >= 50, "{}", cases.len());
    for case in cases {
        let (name, rest) = case.split_once('\n').unwrap();
        let (text, expected) = rest.rsplit_once("=> ").unwrap();
        let (layouts, _) = parse_stored(name, text).unwrap();
        let hex = |layout: &Layout| format!("{:032x}", u128::from_be_bytes(layout.digest()));
        let digests: Vec<String> = layouts.values().map(hex).collect();
        assert_eq!(digests.join(" "), expected.trim_end(), "{name}");
    }
}

#[test]
fn fail_on_stderr_changes_the_digest_of_a_program_that_starts_for_each_request() {
    let digest = |is_set: bool| {
        let text = format!("cluster: a\npools: {{b: {{handler: [bc], fail_on_stderr: {is_set}}}}}");
        parse("l", &text, None).unwrap().digest()
    };
    assert_ne!(digest(true), digest(false));
}

/// No layout can express this yet. It simulates a key that a later release adds.
#[test]
fn a_newer_setting_changes_the_digest_with_its_value_and_its_pool() {
    let plain = parse("l", "cluster: a\npools: {b: {handler: [bc]}, c: {handler: [bc]}}", None).unwrap();
    let digest = |pool: &str, max_memory: u64| {
        let mut layout = plain.clone();
        layout.pools.get_mut(pool).unwrap().settings.server.max_memory = Some(max_memory);
        layout.digest()
    };
    let gib = 1 << 30;
    let digests = [plain.digest(), digest("b", gib), digest("b", gib + 1), digest("c", gib)];
    assert_eq!(std::collections::BTreeSet::from(digests).len(), digests.len());
}

/// A declaration that was copied from another could still refer to the original's field.
#[test]
fn each_setting_has_a_field_of_its_own() {
    for setting in Setting::all() {
        let mut settings = Settings::default();
        let mut samples = ["true", "1", "1s", "2MB", "raw"].into_iter();
        let is_read = samples.any(|sample| setting.read_flag(&mut settings, sample.as_ref()).is_ok());
        assert!(is_read, "no sample fits {}", setting.name);
        let given: Vec<&str> = settings.given().map(|setting| setting.name).collect();
        assert_eq!(given, [setting.name]);
        // A handler keeps nothing else of its keys.
        if matches!(setting.key, Key::Server | Key::PoolOrServer) {
            assert_ne!(settings.server, ServerSettings::default(), "{}", setting.name);
        }
        // Nor does `listen`.
        if setting.key == Key::Listen {
            assert_ne!(settings.listen, Listen::default(), "{}", setting.name);
        }
    }
}

#[test]
fn false_and_empty_lists_override_a_merged_key() {
    let settings = |keys: &str| {
        let base = "{sandbox: true, allow_network: true, allow_env: [A], slots: 2}";
        let text = format!("cluster: a\npools: {{b: {{handler: [cat], {keys}, <<: {base}}}}}");
        parse("l", &text, None).unwrap().pools["b"].settings.clone()
    };
    let overridden = settings("allow_network: false, allow_env: []");
    assert_eq!(overridden.sandbox(), Some(&Allowed::default()));
    assert_eq!(settings("sandbox: false").sandbox(), None);
    assert_eq!(settings("slots: null").worker.slots, Some(PoolSize::Fixed(2)));
}

#[test]
fn the_keys_of_the_examples_admit_nobody() {
    let own = crate::net::KeyPair::generate().unwrap().public();
    let text = include_str!("../../examples.yaml").replace(
        "\naccess:\n",
        &format!("\naccess:\n  ann: {{key: {own}, operator: true}}\n"),
    );
    let layout = parse("examples.yaml", &text, Some("shop")).unwrap();
    assert_eq!(sample_keys(&layout).count(), 3);
    assert_eq!(layout.principals().into_keys().collect::<Vec<_>>(), [own]);
}
