//! Running and waiting broadcasts, as `zhit ping` shows them. Brokers list them only for clients that may broadcast.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use zhit_core::protocol::Message;
use zhit_core::protocol::ids::BroadcastId;
use zhit_core::protocol::message::ListBroadcasts;
use zhit_core::text::human::span;

use crate::inspect::PingOptions;
use crate::inspect::query::inquirer::Inquirer;
use crate::net::NetError;
use crate::os::clock;
use crate::term::fold;

/// How often to check for a refusal or a signal while answers are missing.
const CHECK_PAUSE: Duration = Duration::from_millis(20);

/// An unfinished broadcast. The field names are JSON keys.
#[derive(Default, Serialize)]
pub(super) struct Broadcast {
    id: String,
    age_ms: u32,
    running: Vec<String>,
    waiting: Vec<String>,
}

/// Asks these hosts, and returns their broadcasts, the oldest first.
pub(super) fn ask(
    options: &PingOptions,
    inquirer: &mut Inquirer<'_>,
    mut hosts: BTreeSet<String>,
) -> Result<Vec<Broadcast>, NetError> {
    let until = clock::now() + options.wait;
    let refusals = inquirer.brokers.refusals().len();
    for host in &hosts {
        let _ = inquirer
            .brokers
            .send_to_host(host, &Message::ListBroadcasts(ListBroadcasts))?;
    }
    let worker = options.target.as_ref().and_then(|target| target.worker);
    let mut all: BTreeMap<BroadcastId, Broadcast> = BTreeMap::new();
    while !hosts.is_empty()
        && clock::now() < until
        && inquirer.signal().is_none()
        && inquirer.brokers.refusals().len() == refusals
    {
        if let Some((host, Ok(Message::Roster(roster)))) =
            inquirer.brokers.wait_for_any_host(clock::now() + CHECK_PAUSE)?
            && hosts.remove(&host)
        {
            for one in roster
                .unfinished
                .iter()
                .filter(|one| worker.is_none_or(|id| id == one.worker))
            {
                let Broadcast {
                    age_ms,
                    running,
                    waiting,
                    ..
                } = all.entry(one.id).or_insert_with(|| Broadcast {
                    id: one.id.to_string(),
                    ..Broadcast::default()
                });
                *age_ms = one.age_ms.max(*age_ms);
                let names = if one.waits { waiting } else { running };
                names.push(format!("{host}/{}", one.worker));
            }
        }
    }
    let mut all: Vec<_> = all.into_values().collect();
    all.sort_by_key(|one| std::cmp::Reverse(one.age_ms));
    Ok(all)
}

impl Broadcast {
    pub(super) fn line(&self) -> String {
        let Self {
            id,
            age_ms,
            running,
            waiting,
        } = self;
        let mut line = format!("broadcast {id}  age {}", span(Duration::from_millis((*age_ms).into())));
        for (words, names) in [("  runs on ", running), ("  waits behind another on ", waiting)] {
            if !names.is_empty() {
                line.extend([words, &fold(names)]);
            }
        }
        line + "\n"
    }
}
