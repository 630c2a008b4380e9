//! All messages in one table: who sends them to whom, and what they mean. The structs with their fields are in the
//! files of their groups, such as `hit.rs`.
//!
//! src/README.md lists the steps for adding a message. Numbers from 0x10 to 0x3f belong to Hits, so their head contains
//! a key. From 0x30 up, the Hit is open, and a broker forwards the message by its head alone, even if it does not know
//! the command.

use bytes::Bytes;

use super::codec::{self, Payload, messages};
use super::head::{Encoded, Head, MessageError};
use super::mesh::{Greeting, News, Relay, Room, Want};
use super::overloads::{self, Overload};

pub use super::broadcast::*;
pub use super::hit::*;
pub use super::leasing::*;
pub use super::methods::*;
pub use super::open::*;
pub use super::operations::*;
pub use super::ping::*;
pub use super::registration::*;

messages! {
    /// Slot or worker to broker: registers the sender, or reports that it leaves. A worker repeats it each interval as
    /// its heartbeat.
    Register(Register) = 0x01;
    /// Broker to slot or worker: confirms the registration.
    Registered(Registered) = 0x02;
    /// Broker to any process: the sender is not registered, or its message is not allowed.
    Disconnect(Disconnect) = 0x06;
    /// Client to broker: asks for a slot. Broker to slot: leases the slot. Client to slot: continues the Hit on this
    /// connection.
    Open(Open) = 0x10 { hit, attach, attempt } + packet;
    /// Broker to client: the OPEN has a slot, waits in the queue, or is refused.
    Placement(Placement) = 0x11 { hit, attempt };
    /// Slot to broker: refuses a lease.
    Declined(Declined) = 0x21 { hit, attempt };
    /// Broker to slot: confirms CLOSED.
    Released(Released) = 0x22 { hit };
    /// Slot to client: the slot serves the Hit.
    Opened(Opened) = 0x30 { hit, attach, attempt };
    /// Client to slot: takes over the Hit.
    Attach(Reattach) = 0x31 { hit, attach, attempt };
    /// Slot to client: refuses ATTACH, because another client uses the Hit.
    Occupied(Occupied) = 0x32 { hit, attach };
    /// Client and slot: carries bytes of requests or replies, and acknowledges bytes of the other direction.
    Data(Data) = 0x33 { hit, attach, direction } + packet;
    /// Client to slot: the client is alive and waiting.
    KeepAlive(KeepAlive) = 0x35 { hit, attach };
    /// Slot to client: reports what the slot is doing for the Hit.
    Working(Working) = 0x36 { hit, attach };
    /// Client to slot: ends the Hit, or leaves it to other clients.
    Close(Close) = 0x37 { hit, attach };
    /// Slot to client: the Hit has ended. If the worker has died, its broker sends this.
    Closed(Closed) = 0x38 { hit, attach };
    /// Broker to any process: answers PING, describing the broker and its workers.
    Pong(Pong) = 0x51;
    /// Slot to broker, and from there to the asking process: answers PROBE.
    State(State) = 0x53;
    /// Broker to any process: lists the busy slots and the waiting clients.
    Usage(Usage) = 0x54;
    /// Any process to a broker: ends a Hit by its public id.
    EndHit(EndHit) = 0x55;
    /// Broker to that process: answers ENDHIT, saying whether the Hit is being ended.
    Ending(Ending) = 0x56;
    /// Listener to broker: the callers that are waiting in the listener, and the slots that serve it.
    Backlog(BacklogReport) = 0x57;
    /// Broker to listener: all callers for a pool must ask the broker. Listener to broker: they have done so.
    Recall(Recall) = 0x58;
    /// Operator to broker: reloads, drains or resumes its host. The broker forwards it to workers and listeners.
    Manage(Manage) = 0x59;
    /// Broker to operator: answers MANAGE.
    Managed(Managed) = 0x5a;
    /// Listener to the broker of its host: a heartbeat, with the state of its layout.
    Listens(Listens) = 0x5b;
    /// Broker to issuer: answers ROLL with a list of workers.
    Roster(Roster) = 0x61;
    /// Worker to issuer: the result of the request. Until there is one, it is sent every interval to report that the
    /// request arrived and is unfinished.
    Answer(Answer) = 0x65 + body;
    /// Issuer to broker: asks about workers that have not answered.
    Check(Check) = 0x67;
    /// Broker to issuer: describes one of these workers.
    Condition(Condition) = 0x68;
    /// Broker to broker: introduces the sender. From the broker that made the connection, it also requests NEWS.
    Greet(Greeting) = 0x70;
    /// Broker to broker: a heartbeat, with the pools and idle slots of the host. Broker to listener: answers [`Watch`].
    News(News) = 0x72;
    /// Any process to a broker, and broker to broker: carries a message to the broker of another host, or that broker's
    /// answer.
    Relay(Relay) = 0x73 + within;
    /// Broker to broker: clients have started or stopped waiting for a pool.
    Want(Want) = 0x74;
    /// Broker to that broker: slots of this pool are idle.
    Room(Room) = 0x75;

    @overloaded
    Withdraw = 0x13, overloads::read_withdraw {
        /// Client to broker: cancels the OPEN.
        Withdraw { hit, attempt };
        /// Client to broker: reports that the client did not get a slot.
        TurnedAway { hit, attempt };
    }
    Ping = 0x50, overloads::read_ping {
        /// Any process to a broker: checks that the broker is responsive.
        Ping;
        /// Listener on another machine to broker: subscribes to NEWS.
        Watch;
        /// Any process to a broker: asks for the hosts in its layout.
        ListHosts;
    }
    Probe = 0x52, overloads::read_probe {
        /// Any process to a broker, and from there to a slot: asks what the slot is doing.
        Probe;
        /// Any process to a broker: asks who is using its slots.
        ListUsage;
    }
    Roll = 0x60, overloads::read_roll {
        /// Issuer to broker: asks for the workers of a pool.
        Roll;
        /// Any process to a broker: asks for the running and queued broadcasts.
        ListBroadcasts;
    }
    Ask = 0x62, overloads::read_ask {
        /// Issuer to broker, and from there to workers: tells them to run a request once.
        Ask;
        /// Issuer to broker, and from there to a worker: asks for more streamed output.
        PullOutput;
        /// Issuer to broker, and from there to workers: confirms their answers.
        Confirm;
        /// Any issuer to a broker, and from there to workers: cancels a broadcast.
        Cancel;
    }
}
