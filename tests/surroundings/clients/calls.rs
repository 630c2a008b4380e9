//! Each client sends whole requests and clean options, and each call gets its own reply. A page in each language checks this against a
//! mock of the listener.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;

use harness::Test;
use rustix::process::Signal;

use super::example;
use crate::named;
use crate::support::host::{Host, signal};

const PAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/surroundings/clients");

/// A language, its programs, and the script that runs its page. The script has the variables `CLIENTS`, `PAGES` and `ADDRESS`.
const LANGUAGES: [(&str, &[&str], &str); 5] = [
    ("python", &["python3"], "python3 $PAGES/calls.py $ADDRESS"),
    ("php", &["php", "php-pcntl"], "php $PAGES/calls.php $ADDRESS"),
    ("node", &["node"], "node $PAGES/calls.mjs $ADDRESS"),
    (
        "java",
        &["javac"],
        "javac -encoding UTF-8 -d . $CLIENTS/Zhit.java $PAGES/Calls.java && java -ea -cp . Calls $ADDRESS",
    ),
    (
        "mono",
        &["mono"],
        "mcs -langversion:5 -main:Calls -out:calls.exe $CLIENTS/Zhit.cs $PAGES/Calls.cs && mono calls.exe $ADDRESS",
    ),
];

pub(super) fn trials() -> impl Iterator<Item = Test> {
    LANGUAGES.into_iter().map(|(language, programs, script)| {
        let name = format!("clients::calls_are_whole_and_get_their_own_replies_in_{language}");
        named(name, programs, move || {
            let host = Host::new();
            let script = format!("IFS=; cd $ROOM && {script}");
            let page = host.run_program("bash", &["-c", &script]);
            let page = page.env("CLIENTS", example("clients")).env("PAGES", PAGES);
            page.env("ADDRESS", start_mock()).run().code(0).quiet().wrote("done\n");
            host.stop();
        })
    })
}

/// Returns the address of the mock.
fn start_mock() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("a port");
    thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            thread::spawn(move || answer(connection));
        }
    });
    format!("tcp://{address}")
}

/// Answers each request with the same bytes, except for these:
///
/// - `options`: the options of the Hit, without empty lines at their start.
/// - `cut N`: the first N of the 14 bytes of a reply in two frames. Then the connection ends.
/// - `signal PID`: sends SIGUSR1, and then a reply whose bytes look like a frame.
/// - `invalid`: a frame with an invalid length, and then a reply.
fn answer(mut connection: TcpStream) -> io::Result<()> {
    let (mut options, mut request) = (Vec::new(), Vec::new());
    loop {
        let mut head = [0; 5];
        connection.read_exact(&mut head)?;
        let [kind, length @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes(length) as usize];
        connection.read_exact(&mut payload)?;
        if kind == b'H' { &mut options } else { &mut request }.append(&mut payload);
        if kind != b'E' {
            continue;
        }
        let text = String::from_utf8_lossy(&request);
        let reply = match text.split_once(' ').unwrap_or((&text, "")) {
            ("options", _) => frame(options.trim_ascii_start()),
            ("cut", count) => {
                return connection.write_all(&b"D\0\0\0\x02abE\0\0\0\x02cd"[..count.parse().expect("a number")]);
            }
            ("signal", pid) => {
                signal(pid.parse().expect("a pid"), Signal::USR1);
                frame(&frame(b"late"))
            }
            ("invalid", _) => [b"D\xff\xff\xff\xff".to_vec(), frame(b"late")].concat(),
            _ => frame(&request),
        };
        connection.write_all(&reply)?;
        request.clear();
    }
}

fn frame(payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a short payload");
    [&b"E"[..], &length.to_be_bytes(), payload].concat()
}
