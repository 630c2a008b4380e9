//! How the coordinator pulls the output of its workers (rule B8).

use super::{Action, Coordinator};
use crate::broadcast::Mode;
use crate::broadcast::stream::{Lines, share};
use crate::protocol::limits::BROADCAST_BYTES_MAX;
use crate::protocol::message::{Answer, Pull, PullOutput};
use crate::protocol::{Message, Moment, ids};

impl Coordinator {
    /// Pauses or resumes output, depending on whether the reader is falling behind. While paused, each worker sends at
    /// most one more part and buffers the rest.
    pub fn pause_output(&mut self, now: Moment, is_paused: bool, out: &mut Vec<Action>) {
        if is_paused {
            self.paused.get_or_insert_default();
        } else {
            for index in self.paused.take().unwrap_or_default() {
                self.pull(now, index, out);
            }
        }
    }

    /// Handles a reader that has closed its pipe. From now on, the size limit for replies applies to the stream (rule
    /// B9). That limit stops an endless command whose output is piped into `head` or `grep -m`.
    pub fn on_output_closed(&mut self, now: Moment, out: &mut Vec<Action>) {
        if self.config.mode != Mode::Stream || self.is_output_closed {
            return;
        }
        self.is_output_closed = true;
        let unfinished: Vec<usize> = (0..self.next)
            .filter(|index| self.recipients[*index].verdict.is_none())
            .collect();
        self.ask(now, &unfinished, out);
    }

    /// Reports the unfinished lines of a broadcast that ended early.
    pub fn flush_output(&mut self, out: &mut Vec<Action>) {
        (0..self.recipients.len()).for_each(|index| self.finish_output(index, out));
    }

    pub(super) fn finish_output(&mut self, index: usize, out: &mut Vec<Action>) {
        if self.config.mode == Mode::Stream {
            let recipient = &mut self.recipients[index];
            let reply = std::mem::take(&mut recipient.reply);
            report(index, recipient.stream.get_or_insert_default().finish(&reply), out);
        }
    }

    /// Handles an answer without a status.
    pub(super) fn receive_output(&mut self, now: Moment, index: usize, answer: &Answer, out: &mut Vec<Action>) {
        if self.config.mode == Mode::Stream && (answer.standing.is_some() || answer.part.is_some()) {
            let stream = self.recipients[index].stream.get_or_insert_default();
            if let Some(lines) = answer.part.and_then(|part| stream.on_part(part, &answer.body)) {
                report(index, lines, out);
                self.pull(now, index, out);
            }
        }
    }

    pub(super) fn pull(&mut self, now: Moment, index: usize, out: &mut Vec<Action>) {
        let reply_max = self.reply_max();
        let recipient = &mut self.recipients[index];
        let (Some(stream), None) = (&recipient.stream, &recipient.verdict) else {
            return;
        };
        let mut pull = stream.pull();
        match &mut self.paused {
            Some(held) => _ = held.insert(index),
            None => pull.room = share(self.under_way),
        }
        recipient.last_asked_at = now;
        let pull = PullOutput {
            id: self.config.id,
            members: vec![recipient.id],
            reply_max,
            pull,
            forwarded_at: None,
            path: ids::ReturnPath::default(),
        };
        out.push(Action::Send(recipient.host_index, Message::PullOutput(pull)));
    }

    /// The reply size limit to send with the request and with every pull.
    pub(super) fn reply_max(&self) -> Option<u32> {
        if self.config.mode == Mode::Stream && !self.is_output_closed {
            None
        } else {
            Some(BROADCAST_BYTES_MAX as u32)
        }
    }

    /// The pull to send with the request.
    pub(super) fn first_pull(&self) -> Option<Pull> {
        (self.config.mode == Mode::Stream).then(|| Pull {
            room: share(self.under_way),
            ..Pull::default()
        })
    }
}

fn report(index: usize, lines: Lines, out: &mut Vec<Action>) {
    let lines = lines.into_iter().filter(|(_, bytes)| !bytes.is_empty());
    out.extend(lines.map(|(channel, bytes)| Action::Lines(index, channel, bytes)));
}
