//! Feeds replies to a conversation. Converting a large one takes seconds, so a separate thread does that while the
//! client's loop keeps sending heartbeats.

use std::io;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard};
use std::vec;

use bytes::Bytes;
use zhit_core::protocol::{Moment, Status};

use super::conversation::{Conversation, Step};
use super::printing::Stream;
use crate::os::{Waker, signals};
use crate::sync;

/// The thread waits for the client's output once it is this many chunks ahead.
const EVENTS_AHEAD_MAX: usize = 2;

/// What comes of a part of a reply.
pub(super) enum Event {
    /// This comes before the output, so that a slow reader delays no request.
    Step(Step),
    Output(Stream, Bytes),
    /// The last event. An error says why the reply is invalid.
    Done(Result<(), String>),
}

enum Events {
    Ready(vec::IntoIter<Event>),
    FromThread(Receiver<Event>),
}

pub(super) struct Converter {
    /// The thread holds the lock until it sends [`Event::Done`].
    conversation: Arc<Mutex<Conversation>>,
    events: Events,
}

impl Converter {
    pub(super) fn new(conversation: Conversation) -> Self {
        Self {
            conversation: Arc::new(Mutex::new(conversation)),
            events: Events::Ready(vec::IntoIter::default()),
        }
    }

    /// Waits for the thread, so call it only after [`Event::Done`].
    pub(super) fn conversation(&self) -> MutexGuard<'_, Conversation> {
        sync::lock(&self.conversation)
    }

    /// Starts on the next part of a reply, after the previous part's [`Event::Done`].
    /// A thread wakes `waker` for each event.
    pub(super) fn start(&mut self, now: Moment, bytes: Bytes, end: Option<Status>, waker: &Waker) -> io::Result<()> {
        if self.conversation().is_quick(&bytes, end.is_some()) {
            let mut events = Vec::new();
            convert(&self.conversation, now, bytes, end, |event| events.push(event));
            self.events = Events::Ready(events.into_iter());
            return Ok(());
        }
        let (sender, events) = sync_channel(EVENTS_AHEAD_MAX);
        let (conversation, waker) = (Arc::clone(&self.conversation), waker.clone());
        signals::spawn("converter", move || {
            convert(&conversation, now, bytes, end, |event| {
                // This fails if the client has ended.
                let _ = sender.send(event);
                waker.wake();
            });
        })?;
        self.events = Events::FromThread(events);
        Ok(())
    }

    /// The next event, if it is ready. Call this only until [`Event::Done`].
    pub(super) fn next_event(&mut self) -> Option<Event> {
        match &mut self.events {
            Events::Ready(events) => events.next(),
            Events::FromThread(events) => match events.try_recv() {
                Err(TryRecvError::Disconnected) => Some(Event::Done(Err("its conversion has crashed".to_owned()))),
                event => event.ok(),
            },
        }
    }
}

fn convert(
    conversation: &Mutex<Conversation>,
    now: Moment,
    bytes: Bytes,
    end: Option<Status>,
    mut report: impl FnMut(Event),
) {
    let mut conversation = sync::lock(conversation);
    let read = conversation.on_bytes(bytes).and_then(|()| {
        if let Some(status) = end {
            report(Event::Step(conversation.on_end(now, status)?));
        }
        Ok(())
    });
    let read = read.map_err(|why| format!("cannot read the reply: {why}"));
    if let Err(why) = &read {
        conversation.on_failure(why);
    }
    conversation.print(&mut |stream, bytes| report(Event::Output(stream, bytes)));
    drop(conversation);
    report(Event::Done(read));
}
