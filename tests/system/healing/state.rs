//! What an operator sees of a host, without the pids, times and counters that differ between two fresh starts.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;

use serde_json::{Value, json};
use support::host::{Host, Start};

/// The metrics that describe the host's present state.
const GAUGES: [&str; 6] = [
    "zhit_up",
    "zhit_healthy",
    "zhit_clients_waiting",
    "zhit_drained",
    "zhit_slots",
    "zhit_load",
];

/// The output of `zhit ping`, the metrics, and the processes.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Health {
    ping: Value,
    metrics: Vec<String>,
    processes: Vec<String>,
}

impl Health {
    /// `None` if `ping` fails, or nothing serves the metrics.
    pub(super) fn of(host: &Host, ping: Start, metrics: &str) -> Option<Self> {
        let ping = Some(ping.run()).filter(|ended| ended.code == 0)?.text();
        let ping: Value = serde_json::from_str(ping.lines().next()?).expect("JSON");
        let of_each = |list: &str, keys: &[&str]| {
            let entries = ping[list].as_array().expect("a list").iter();
            sorted(entries.map(|entry| keys.iter().map(|key| entry[key].to_string()).collect()))
        };
        let first_words = |line: String| {
            without_directory(&line)
                .split(' ')
                .take(2)
                .collect::<Vec<_>>()
                .join(" ")
        };
        Some(Self {
            ping: json!({
                "slots": ping["slots"],
                "pools": ping["pools"],
                "workers": of_each("workers", &["pool", "trouble", "hung", "silent"]),
                "listeners": of_each("listeners", &["pool", "trouble"]),
            }),
            metrics: gauges(metrics)?,
            processes: sorted(host.commands().into_iter().map(first_words)),
        })
    }

    /// Whether all services have started, and nothing else is running.
    pub(super) fn is_complete(&self) -> bool {
        let count = |command: &str| self.processes.iter().filter(|one| one.starts_with(command)).count();
        self.ping["slots"]["idle"] == 3
            && self.ping["listeners"][0].is_string()
            && self.metrics.iter().any(|line| line == "zhit_healthy 1")
            && self.metrics.iter().filter(|line| line.ends_with("\"idle\"} 1")).count() == 3
            && (count("zhit broker"), count("sleep"), count("sh -c")) == (1, 0, 0)
    }
}

fn gauges(address: &str) -> Option<Vec<String>> {
    let mut connection = TcpStream::connect(address).ok()?;
    connection.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").ok()?;
    let mut text = String::new();
    connection.read_to_string(&mut text).ok()?;
    let is_gauge = |line: &&str| line.split(['{', ' ']).next().is_some_and(|name| GAUGES.contains(&name));
    // Workers get their numbers in the order in which they start.
    let without_worker = |line: &str| line.split(',').filter(|part| !part.starts_with("worker=")).collect();
    Some(sorted(text.lines().filter(is_gauge).map(without_worker)))
}

/// A command line whose program is named without its directory.
pub(super) fn without_directory(line: &str) -> String {
    let program = line.split(' ').next().unwrap_or_default();
    line[program.rfind('/').map_or(0, |slash| slash + 1)..].to_owned()
}

/// The files in the runtime directory and the temporary directory, except those that are meant to stay.
#[derive(Debug, PartialEq)]
pub(super) struct Files(Vec<String>);

impl Files {
    pub(super) fn of(host: &Host, name: &str) -> Self {
        let own = format!("default/{name}");
        let mut paths = below(&host.room().join("tmp"), "tmp");
        for path in below(&host.runtime_base(), "") {
            match path.strip_prefix(&own) {
                Some(inside) if inside.starts_with("/crashes") || inside.starts_with("/broker.log") => {}
                Some(inside) => paths.push(format!("host{inside}")),
                None if is_kept_for_old_name(&path) => {}
                None => paths.push(path),
            }
        }
        Self(sorted(paths.iter().map(|path| without_numbers(path))))
    }
}

/// An old host name keeps its small files, but neither its broker's state nor the files of requests.
fn is_kept_for_old_name(path: &str) -> bool {
    match path.split('/').collect::<Vec<_>>()[..] {
        ["default", _, "broker.state"] | ["default", _, "scratch", _, _, ..] => false,
        ["default", _, name] => !name.starts_with('.'),
        ["default", _, ..] => true,
        _ => false,
    }
}

fn below(dir: &Path, name: &str) -> Vec<String> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = Path::new(name).join(entry.file_name()).display().to_string();
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            paths.extend(below(&entry.path(), &path));
        }
        paths.push(path);
    }
    paths
}

/// Replaces the pids, worker numbers and random digits in a path.
fn without_numbers(path: &str) -> String {
    let is_number = |word: &str| {
        word.trim_start_matches('w')
            .chars()
            .all(|digit| digit.is_ascii_hexdigit())
    };
    let words = path.split(['/', '.', '-']).filter(|word| !is_number(word));
    words.collect::<Vec<_>>().join(" ")
}

fn sorted(items: impl Iterator<Item = String>) -> Vec<String> {
    let mut items: Vec<_> = items.collect();
    items.sort();
    items
}
