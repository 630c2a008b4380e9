//! Queue fairness (rules Q1 and Q2) under steady load. This test only counts Hits; `tests/simulation/queues.rs` checks
//! the exact bounds.

use std::sync::Mutex;

use rustix::process::Signal;
use support::cluster::Cluster;
use support::site::{Client, listen, text};

/// The socket that each user connects to, or `None` for a user who runs `zhit client`.
const USERS: [Option<&str>; 16] = {
    let mut users = [Some("first"); 16];
    (users[0], users[1], users[2], users[3]) = (None, None, Some("second"), Some("second"));
    users
};

const HITS: usize = 192;

/// Each user sends a new request as soon as the last one is answered. An ideal queue would give every user the same
/// number of Hits, and each host half of the total.
#[test(alone, wide("real time"))]
fn all_users_and_both_hosts_get_their_share_of_the_hits() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    let script = "sleep 0.06; echo $ZHIT_HOST";
    for host in &mut cluster.hosts {
        host.start_worker(&["--grace", "0s", "--slots", "2", "--", "sh", "-c", script]);
        host.wait_for_slots(2);
    }
    cluster.wait_until_connected();
    let alpha = &cluster.hosts[0];
    let listeners = ["first", "second"].map(|name| listen(alpha, name, &["--wait", "1h"]));
    let visit = |socket: Option<&str>| match socket {
        Some(name) => text(Client::connect(&alpha.room().join(name)).ask(b"x")),
        None => alpha.patient_client(&["x"]).run().code(0).text(),
    };
    // The user and the serving host of each Hit.
    let served = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for (user, socket) in USERS.into_iter().enumerate() {
            let (served, visit) = (&served, &visit);
            scope.spawn(move || {
                while served.lock().unwrap().len() < HITS {
                    let reply = visit(socket);
                    served.lock().unwrap().push((user, reply));
                }
            });
        }
    });
    let served = served.into_inner().unwrap();
    let of_user = |user| served.iter().filter(|(one, _)| *one == user).count();
    let of_users: Vec<usize> = (0..USERS.len()).map(of_user).collect();
    let of_hosts = ["alpha", "beta"].map(|host| served.iter().filter(|(_, reply)| reply.trim_end() == host).count());
    let counts = format!("pages of the users: {of_users:?}; of the hosts: {of_hosts:?}");
    println!("{counts}");
    assert!(of_hosts.iter().all(|count| *count >= HITS / 3), "{counts}");
    let share = HITS / USERS.len();
    assert!(
        of_users.iter().all(|count| (share / 2..=share * 2).contains(count)),
        "{counts}"
    );
    for listener in listeners {
        listener.end_by(Signal::TERM).code(0);
    }
    cluster.stop();
}
