//! Simulates `zhit client --close ID` on another machine, which repeats ENDHIT until it gets a final answer.

use std::time::Duration;

use zhit_core::protocol::mesh::Relay;
use zhit_core::protocol::message::{EndHit, EndResult};
use zhit_core::protocol::{HitKey, Message, Moment};

use super::network::{End, Line, Network, Process};
use super::plan::HOSTS;

const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

pub(super) struct Operator {
    order: Message,
    line: Line,
    ask_at: Moment,
    pub(super) result: Option<EndResult>,
}

impl Operator {
    /// Closes the Hit of the client with this index.
    pub(super) fn new(network: &mut Network, index: usize, host: usize, key: HitKey) -> Self {
        let order = EndHit {
            hit: key.id(),
            by: "root".to_owned(),
            id: network.rng.next() | 1,
            ..EndHit::default()
        };
        Self {
            order: Message::Relay(Relay::to(HOSTS[host], &Message::EndHit(order))),
            line: network.connect(Process::Operator(index), host, false),
            ask_at: network.now,
            result: None,
        }
    }

    pub(super) fn on_message(&mut self, message: &Message) {
        if let Message::Relay(relay) = message
            && let Some(Ok(Message::Ending(ending))) = relay.message()
            && ending.result != EndResult::Unregistered
        {
            self.result.get_or_insert(ending.result);
        }
    }

    pub(super) fn tick(&mut self, network: &mut Network) {
        if self.result.is_none() && self.ask_at <= network.now && network.keep_up(&mut self.line) {
            self.ask_at = network.now + ASK_AGAIN_AFTER;
            network.send(self.line, End::Callee, self.order.clone());
        }
    }
}
