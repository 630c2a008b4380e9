//! Resources that were missing for a while return without a restart, and cleaners spare those that are in use.

use std::fs;
use std::net::TcpListener;
use std::time::{Duration, SystemTime};

use rustix::process::Signal;
use support::cluster::Cluster;
use support::host::{Host, Start, eventually};
use support::site::listen;

#[test(wide("real time"))]
fn a_slot_binds_its_direct_port_once_that_is_free() {
    let mut cluster = Cluster::new(&["alpha"]);
    let layout = fs::read_to_string(&cluster.layout).unwrap();
    fs::write(&cluster.layout, layout.replace("7430-7449", "7430-7430")).unwrap();
    let address = layout.split('"').nth(1).unwrap().replace(":7420", ":7430");
    let other_program = TcpListener::bind(&address).unwrap();
    let host = &mut cluster.hosts[0];
    host.start_worker(&["--builtin", "echo"]);
    for _ in 0..3 {
        host.patient_client(&["x"]).run().code(0);
    }
    drop(other_program);
    eventually("the slot's port", || {
        host.patient_client(&["x"]).run().code(0);
        std::net::TcpStream::connect(&address).ok()
    });
    assert_eq!(host.worker().times_said("no free port in 7430-7430"), 1);
    cluster.stop();
}

#[test(wide("real time"))]
fn a_listener_touches_its_old_socket() {
    let host = Host::serving(1, &[]);
    let listener = listen(&host, "socket", &[]);
    let socket = host.room().join("socket");
    let is_young = || socket.metadata().unwrap().accessed().unwrap() > SystemTime::UNIX_EPOCH + Duration::from_secs(1);
    Start::new("touch", &["-d", "@0"]).arg(&socket).run().code(0);
    eventually("a young socket", || is_young().then_some(()));
    assert_eq!(socket.metadata().unwrap().modified().unwrap(), SystemTime::UNIX_EPOCH);
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}
