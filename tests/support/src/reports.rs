//! Sets up hosts whose servers crash or hang, and reads the resulting reports.

use std::fs;
use std::path::PathBuf;

use crate::host::{Host, eventually};
use crate::paths;
use crate::site::{SocketHost, server};

/// Starts a host whose servers run in `room`, so that the kernel writes their core files there. `start` is prepended to
/// the server's shell command.
pub fn site(slots: &str, start: &str) -> SocketHost {
    site_on(Host::new(), slots, "", start)
}

pub fn site_on(mut host: Host, slots: &str, flags: &str, start: &str) -> SocketHost {
    let script =
        r#"cd "$ROOM" && export PWD && exec "$0" worker --grace 1s --slots "$1" $4 --server -- sh -c "$2" "$3""#;
    let start = format!("{start} exec \"$0\"");
    let arguments = ["-c", script, paths::zhit(), slots, &start, server(), flags];
    let worker = host.run_program("sh", &arguments).start();
    host.add_worker(worker);
    host.wait_for_slots(slots.parse().expect("a number"));
    SocketHost::of(host, &[])
}

/// Extracts the report's path from an error message.
pub fn report_in(message: &str) -> PathBuf {
    let (_, rest) = message.split_once("see the report ").expect(message);
    let (path, _host) = rest.split_once(" on ").expect(message);
    PathBuf::from(path)
}

/// The id of the only Hit that `zhit ping --hits` lists.
pub fn id_of_hit(host: &Host) -> String {
    eventually("the Hit in the list", || {
        let listed = host.zhit(&["ping", "--hits"]).run().text();
        let is_id = |word: &&str| word.len() == 16 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        listed.split_whitespace().find(is_id).map(str::to_owned)
    })
}

#[track_caller]
pub fn wait_for_text(report: &PathBuf, expected: &str) -> String {
    eventually(&format!("{expected:?} in the report"), || {
        let text = fs::read_to_string(report).ok();
        text.filter(|text| text.contains(expected))
    })
}

/// Stops the host once its reports have their stacks.
pub fn stop(site: SocketHost) {
    let is_reading = |command: &String| command.starts_with("gdb ") || command.contains("--read-stacks");
    eventually("the stacks", || {
        (!site.host.commands().iter().any(is_reading)).then_some(())
    });
    site.stop();
}
