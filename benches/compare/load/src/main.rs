//! Opens many Hits at once, sends requests, and measures the time of each one.
//!
//!     zhit-load hits SOCKET POOL broker|direct HITS WINDOW REQUESTS BYTES
//!
//! Each Hit has at most WINDOW unanswered requests of BYTES bytes. The program ends after REQUESTS replies, or with 0 when its stdin ends.
//! It uses the state machine and the sockets of `zhit client` (`zhit_core::session`, `zhit::net`). Only the loop around them is different: it
//! runs all Hits on one thread, as the load programs in C do.
//!
//!     zhit-load pull ENDPOINT
//!
//! Receives messages on a PULL socket until an empty one arrives, and hashes them with XXH3, as the builtin `sink` does.

mod budget;
mod line;
mod samples;

use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;
use zhit::net::spin::Spin;
use zhit::net::{Context, Poll};
use zhit_core::protocol::route::Routing;
use zhit_core::text::Choice;

use budget::Budget;
use line::Line;
use samples::Samples;

/// How often a Hit without new messages gets its turn, because it must send heartbeats and check its deadlines.
const TICK_EVERY: Duration = Duration::from_millis(50);

type Failed = Box<dyn std::error::Error>;

fn main() -> Result<(), Failed> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        ["hits", socket, pool, route, hits, window, requests, bytes] => {
            let plan = Plan {
                socket: socket.into(),
                pool: pool.to_owned(),
                routing: Routing::named(route)?,
                hits: hits.parse()?,
                window: window.parse()?,
                body: vec![b'x'; bytes.parse()?].into(),
            };
            load(&plan, Budget::new(requests.parse()?))
        }
        ["pull", endpoint] => pull(endpoint),
        _ => Err("usage: zhit-load hits SOCKET POOL ROUTE HITS WINDOW REQUESTS BYTES | zhit-load pull ENDPOINT".into()),
    }
}

struct Plan {
    socket: PathBuf,
    pool: String,
    routing: Routing,
    hits: usize,
    window: usize,
    body: Bytes,
}

fn load(plan: &Plan, mut budget: Budget) -> Result<(), Failed> {
    let context = Context::new()?;
    let mut lines = Vec::new();
    for _ in 0..plan.hits {
        lines.push(Line::open(&context, &plan.socket, &plan.pool, plan.routing)?);
    }
    // Each Hit sends one request before the measurement, so that all connections exist.
    let mut warm_up = Budget::new(plan.hits as u64);
    let mut unused = Samples::default();
    turn(&mut lines, 1, &plan.body, &mut warm_up, &mut unused)?;

    let mut samples = Samples::default();
    let started_at = Instant::now();
    turn(&mut lines, plan.window, &plan.body, &mut budget, &mut samples)?;
    samples.print(started_at.elapsed());
    for line in &mut lines {
        line.close()?;
    }
    Ok(())
}

/// Sends the requests of `budget`, and returns when all are answered.
fn turn(
    lines: &mut [Line],
    window: usize,
    body: &Bytes,
    budget: &mut Budget,
    samples: &mut Samples,
) -> Result<(), Failed> {
    let mut tick_at = Instant::now();
    let mut ready = vec![true; lines.len()];
    let mut spin = Spin::default();
    loop {
        let checks_all = Instant::now() >= tick_at;
        if checks_all {
            tick_at = Instant::now() + TICK_EVERY;
        }
        let mut busy = 0;
        for (line, ready) in lines.iter_mut().zip(&ready) {
            if *ready || checks_all {
                line.turn(checks_all, window, body, budget, samples)?;
            }
            busy += line.unanswered();
        }
        if busy == 0 && budget.is_spent() {
            return Ok(());
        }
        let mut poll = Poll::new();
        let keys: Vec<_> = lines.iter().map(|line| line.wait_for(&mut poll)).collect();
        // `zhit client` waits in the same way.
        let seen = spin.wait(poll, tick_at.saturating_duration_since(Instant::now()), busy > 0)?;
        for (ready, keys) in ready.iter_mut().zip(keys) {
            *ready = keys
                .into_iter()
                .flatten()
                .any(|key| seen.readable(key) || seen.writable(key));
        }
    }
}

fn pull(endpoint: &str) -> Result<(), Failed> {
    let context = zmq::Context::new();
    let pull = context.socket(zmq::PULL)?;
    // The same limit as in raw/bulk.c.
    pull.set_rcvhwm(16)?;
    pull.bind(endpoint)?;
    println!("ready");
    std::io::stdout().flush()?;
    let mut hash = Xxh3::new();
    let mut bytes = 0;
    loop {
        let chunk = pull.recv_msg(0)?;
        if chunk.is_empty() {
            break;
        }
        hash.update(&chunk);
        bytes += chunk.len();
    }
    println!("{bytes} {:016x}", hash.digest());
    Ok(())
}
