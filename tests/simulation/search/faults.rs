//! What each fault does to the world.

use std::time::Duration;

use super::client::SUBJECT;
use super::network::{Event, Node};
use super::plan::{Fault, Span};
use super::scenario::SHORT_WORK;
use super::world::{World, ms};
use super::{broker, judge, web, worker};

const CLIENT: Node = Node::Client(SUBJECT);

const RECONNECT_AFTER: Duration = ms(100);

pub(super) const REBOOT_TAKES: Duration = ms(2000);

pub(super) const LATE_WORKER_RETURNS_AFTER: Duration = ms(1500);

/// Even the busiest broker needs this long to fill its lease log.
const LOG_COVERS_MIN: Duration = ms(3000);

pub(super) fn strike(world: &mut World, fault: Fault) {
    let host = world.subject().target_host();
    let now = world.net.now;
    world.judge.faults.push(fault);
    match fault {
        Fault::KillBroker
        | Fault::KillBrokerAndDelayWorker
        | Fault::PauseBroker(_)
        | Fault::Reboot
        | Fault::ReuseAddress
            if !world.is_alive(Node::Broker(host)) => {}
        Fault::KillBroker => kill_broker(world, host, None),
        Fault::KillBrokerAndDelayWorker => kill_broker(world, host, world.leased_worker),
        Fault::PauseBroker(span) => pause_before_tick(world, Node::Broker(host), span),
        Fault::Reboot => {
            switch_off_host(world, host);
            world.hosts[host].known_since = now + REBOOT_TAKES;
            broker::boot(world, host, REBOOT_TAKES);
        }
        Fault::ReuseAddress => {
            switch_off_host(world, host);
            world.hosts[host].name = "gamma";
            broker::boot(world, host, Duration::ZERO);
        }
        Fault::KillListener => web::listener::kill(world),
        Fault::OtherHits => world.add_other_hits(now, host, SHORT_WORK),
        Fault::WrapLog => wrap_log(world, host),
        Fault::PauseClient(span) => world.net.pause(CLIENT, span.duration()),
        Fault::PauseClientBeforeTick(span) => pause_before_tick(world, CLIENT, span),
        Fault::PauseMachine => pause_machine(world),
        Fault::Reconnect => cut_client(world, RECONNECT_AFTER),
        Fault::Outage(span) => cut_client(world, span.duration()),
        Fault::LateMessages(span) => {
            world.net.delay(|delivery| delivery.from == CLIENT, span.duration());
            world.net.disconnect(CLIENT);
            world.net.reconnect_after(CLIENT, RECONNECT_AFTER);
        }
        Fault::Stall(span) => {
            if let Some(connection) = world.connect(CLIENT, Node::Broker(host)) {
                world.net.stall(connection, span.duration());
            }
        }
        Fault::KillWorker
        | Fault::KillWorkerAndItsMessages
        | Fault::KillServer
        | Fault::PauseServer(_)
        | Fault::TerminateWorker
        | Fault::PauseWorker(_) => strike_worker(world, fault),
    }
}

fn strike_worker(world: &mut World, fault: Fault) {
    let Some(index) = world.leased_worker else { return };
    if !world.workers[index].is_alive {
        return;
    }
    match fault {
        Fault::KillWorker => worker::exit(world, index),
        Fault::KillWorkerAndItsMessages => {
            world.net.lose_messages_of(Node::Slot(index));
            worker::exit(world, index);
        }
        Fault::PauseServer(span) => world.net.pause(Node::Server(index), span.duration()),
        Fault::KillServer if world.has_listener() => web::server::kill(world, index),
        Fault::KillServer => worker::kill_server(world, index),
        Fault::TerminateWorker => world.net.schedule(Duration::ZERO, Node::Slot(index), Event::Sigterm),
        Fault::PauseWorker(span) => {
            world.net.pause(Node::Slot(index), span.duration());
            world.net.pause(Node::Control(index), span.duration());
        }
        _ => unreachable!("{fault:?} does not strike a worker"),
    }
}

fn wrap_log(world: &mut World, host: usize) {
    let oldest = world.net.now.before(LOG_COVERS_MIN);
    world.hosts[host].forget_leases_before(oldest);
    if oldest > world.subject().starts_at {
        judge::on_record_overwritten(world);
    }
}

fn pause_before_tick(world: &mut World, node: Node, span: Span) {
    world.net.schedule_first(span.duration(), node, Event::Tick);
    world.net.pause(node, span.duration());
}

fn pause_machine(world: &mut World) {
    let span = Span::Long.duration();
    // The client's process may be paused already.
    let added = (world.net.now + span).since(world.net.runs_from(CLIENT));
    world.clients[SUBJECT].stop_clock_for(added);
    world.net.pause(CLIENT, span);
    world.net.disconnect(CLIENT);
    world.net.reconnect_after(CLIENT, span + RECONNECT_AFTER);
}

fn cut_client(world: &mut World, span: Duration) {
    world.net.lose_messages_of(CLIENT);
    world.net.disconnect(CLIENT);
    world.net.reconnect_after(CLIENT, span);
}

fn kill_broker(world: &mut World, host: usize, late_worker: Option<usize>) {
    broker::exit(world, host);
    world
        .net
        .schedule(ms(10), Node::Supervisor, Event::StartBroker { host });
    for index in broker::workers_with_file(world, host) {
        let delay = if Some(index) == late_worker {
            LATE_WORKER_RETURNS_AFTER
        } else {
            ms(30)
        };
        world.net.reconnect_after(Node::Control(index), delay);
        world.net.reconnect_after(Node::Slot(index), delay);
    }
    for index in 0..world.clients.len() {
        world.net.reconnect_after(Node::Client(index), ms(60));
    }
}

fn switch_off_host(world: &mut World, host: usize) {
    world.net.lose_messages_of(Node::Broker(host));
    broker::exit(world, host);
    for index in broker::workers_with_file(world, host) {
        world.net.lose_messages_of(Node::Slot(index));
        worker::vanish(world, index);
        world.workers[index].file = None;
    }
}
