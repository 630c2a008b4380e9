//! `--sandbox`: a server is either confined or does not start. `tests/features/sandbox` has more detailed tests.

use rustix::io::Errno;
use support::host::NEVER;
use support::site::{SocketHost, server, text};

#[test]
fn a_server_in_a_sandbox_gets_only_allowed_files_and_no_loan() {
    let plain = SocketHost::new(1, &[], &["--wait", NEVER]);
    let [allowed, secret] = ["allowed", "secret"].map(|name| {
        plain.host.make_file(name);
        plain.host.room().join(name).display().to_string()
    });
    // Returns the errno from opening each file, and whether the server was lent the caller's connection.
    let probe = |site: &SocketHost| {
        let mut caller = site.connect();
        let open = |path| {
            text(caller.ask(format!("o{path}").as_bytes()))
                .parse::<i32>()
                .expect("a number")
        };
        let errors = [&allowed, &secret].map(open);
        (errors, !text(caller.ask(b"L")).is_empty())
    };
    assert_eq!(probe(&plain), ([0, 0], true));
    let has_landlock = text(plain.connect().ask(b"V")) != "-1";
    if has_landlock {
        let flags = ["--sandbox", "--allow-read", &allowed, "--allow-env", "ROOM"];
        let confined = SocketHost::new(1, &flags, &["--wait", NEVER]);
        assert_eq!(probe(&confined), ([0, Errno::ACCESS.raw_os_error()], false));
        confined.stop();
    } else {
        let worker = plain.host.zhit(&["worker", "--sandbox", "--server", "--", server()]);
        worker.run().code(2).says("cannot use a sandbox: ").says("Landlock");
    }
    plain.stop();
}
