//! Runs the examples in the help and man pages, and sends requests to the pools in examples.yaml.

use std::collections::BTreeSet;

use harness::Test;
use support::cluster::addresses;
use support::host::Host;
use zhit::{cli, layout};

use crate::documents::bash;
use crate::{name_of, named, test};

const COMMANDS: [&str; 16] = [
    "zhit",
    "serve",
    "client",
    "broadcast",
    "ping",
    "top",
    "metrics",
    "reload",
    "drain",
    "resume",
    "worker",
    "listen",
    "broker",
    "check",
    "keygen",
    "completions",
];

/// An example, with the bash scripts that run before and after it.
struct Case {
    line: &'static str,
    before: &'static str,
    /// Runs after the example exits or, if `serves` is set, while the example is running.
    then: &'static str,
    serves: bool,
    /// Text that the combined output must contain.
    prints: &'static str,
}

/// An example that ends by itself.
const fn ends(line: &'static str, before: &'static str, prints: &'static str) -> Case {
    Case {
        line,
        before,
        then: "",
        serves: false,
        prints,
    }
}

/// An example that serves until it is stopped.
const fn serves(line: &'static str, before: &'static str, then: &'static str, prints: &'static str) -> Case {
    Case {
        line,
        before,
        then,
        serves: true,
        prints,
    }
}

const ECHO: &str = "zhit worker --builtin echo & zhit ping --wait-ready 20s >/dev/null";
/// Like `ECHO`, but redirects the example's output to a file, so that the script can wait for it.
const ECHO_TO_FILE: &str = "zhit worker --builtin echo & zhit ping --wait-ready 20s >/dev/null; exec 3>&1 >shown";
const SORT: &str = "zhit worker -- sort & zhit ping --wait-ready 20s >/dev/null; printf 'b\\na\\n' > names.txt";
const WEB: &str =
    "for i in 1 2 3; do zhit worker --pool web --builtin hello --on-broadcast 'echo done' & done; zhit worker &
    until [ \"$(zhit ping --format json 2>/dev/null | grep -o '\"worker\":' | wc -l)\" = 4 ]; do :; done";
const BROKER: &str = "zhit broker & until zhit ping >/dev/null 2>&1; do :; done";

/// Waits until the most recently started broker answers.
const WAIT_FOR_NEW_BROKER: &str = "until zhit ping 2>/dev/null | grep \"broker pid $! \"; do :; done";
const READ_HEALTH: &str = "until exec 3<>/dev/tcp/127.0.0.1/9420; do :; done 2>/dev/null
    printf 'GET /healthz HTTP/1.1\\r\\n\\r\\n' >&3; cat <&3";
/// Opens a Hit, and substitutes its id for the one in the examples.
const OPEN_HIT: &str =
    "zhit worker --builtin echo & zhit ping --wait-ready 20s >/dev/null; zhit client --open >/dev/null
    hit=$(zhit ping --hits | awk 'NR == 2 {print $1}'); zhit() { command zhit \"${@/1933f5b764407117/$hit}\"; }";
/// Prints the first line of the `zhit top` view, both before and after a second worker starts.
const WATCH_NEW_WORKER: &str = "until grep -m1 '1 slot:' shown >&3; do :; done
    zhit worker --slots 2 --builtin echo &
    until grep -m1 '3 slots: 3 idle' shown >&3; do :; done";
const FOUR_SLOTS: &str = "until zhit ping 2>/dev/null | grep '4 slots'; do :; done; printf 'b\\na\\n' | zhit client";
/// Creates a server that adds numbers (under both names that the examples use), a caller and a layout.
const PROJECT: &str = "cp libraries/python/server.py app.py; cp app.py pdf-server
    cp libraries/python/zhit.py client.py
    echo 'import sys, client\nwith client.Hit(sys.argv[-1] if sys.argv[1:] else \"app.sock\") as hit: hit.ask(b\"20\"); print(hit.ask(b\"22\"))' > web.py
    echo '{cluster: default, pools: {pdf: {handler: {server: [./pdf-server]}, listen: pdf.sock}}}' > new.yaml";
const CALL_APP: &str = "until [ -S app.sock ]; do :; done; python3 web.py";
const CALL_PDF: &str = "until [ -S pdf.sock ]; do :; done; python3 web.py pdf.sock";

/// Serves a Python class on app.sock.
const LIBRARY: &str = "echo 'class Words:
    def repeat(self, text, times): return text * times
    def upper(self, source): yield from map(bytes.upper, source)' > words.py; echo tea > in.txt
    PYTHONPATH=$(realpath examples/../python) zhit serve --listen app.sock -- python3 -m zhit.host words:Words &
    zhit client --pool ./app.sock --wait 1m --methods >/dev/null";

/// Writes ./server, which serves a Python class.
const LIBRARY_PROGRAM: &str = "echo 'class Words: pass' > words.py
    printf '#!/bin/sh\\nPYTHONPATH=%s exec python3 -m zhit.host words:Words\\n' $(realpath examples/../python) > server; chmod +x server";

/// A pool whose server answers broadcasts.
const MAPS: &str = "echo 'class Maps:
    @staticmethod
    def drop_cache(prefix): return \"dropped \" + prefix' > maps.py
    PYTHONPATH=$(realpath examples/../python) zhit worker --pool maps --broadcast-to-server --server -- python3 -m zhit.host maps:Maps &
    zhit ping --pool maps --wait-ready 1m >/dev/null";

/// Two hosts, of which only alpha runs.
const GAMMA_IS_DOWN: &str =
    "echo '{cluster: default, insecure: true, hosts: {alpha: \"ADDRESS_1\", gamma: \"ADDRESS_2\"}}' > two.yaml
    export ZHIT_LAYOUT=two.yaml ZHIT_HOST=alpha
    zhit broker & until zhit ping alpha 2>/dev/null | grep -q 'pid '; do :; done";

/// Starts two hosts with a worker for each pool. Commands run on alpha. The test fills in the addresses.
const TWO_HOSTS: &str = "echo '{cluster: default, insecure: true, hosts: {alpha: \"ADDRESS_1\", beta: \"ADDRESS_2\"},
        pools: {default: {handler: [cat]}, pdf: {handler: [cat]}}}' > two.yaml
    export ZHIT_LAYOUT=two.yaml ZHIT_HOST=alpha
    for host in alpha beta; do zhit broker --host $host & until zhit ping $host >/dev/null 2>&1; do :; done; done
    zhit worker & zhit worker --pool pdf & zhit worker --host beta & zhit worker --host beta --pool pdf &
    zhit ping --wait-ready 20s --workers 4 >/dev/null";

const CASES: &[Case] = &[
    ends("zhit reload", TWO_HOSTS, "alpha/broker: done"),
    ends(
        "zhit reload --all --pool pdf --wait 5m",
        TWO_HOSTS,
        "(pdf): done\nbeta/",
    ),
    ends(
        "zhit reload --all --layout-only --except gamma",
        GAMMA_IS_DOWN,
        "alpha/broker: done",
    ),
    ends("zhit drain", TWO_HOSTS, "alpha is drained"),
    ends("zhit drain beta --wait 10m", TWO_HOSTS, "beta is drained"),
    ends("zhit resume beta", TWO_HOSTS, "beta was not drained"),
    serves(
        "zhit serve --listen pdf.sock --processes 4 -- ./pdf-server",
        "",
        CALL_PDF,
        "42, says",
    ),
    serves(
        "zhit serve --listen app.sock --reload -- python3 app.py",
        "",
        CALL_APP,
        "42, says",
    ),
    serves(
        "zhit serve --listen app.sock --slots 8 -- python3 app.py",
        "",
        CALL_APP,
        "42, says",
    ),
    serves(
        "zhit serve --listen app.sock --reset '' --request-end 'echo {mark}' -- ./tool",
        r#"printf '#!/bin/sh\nwhile read -r a; do case $a in echo*) $a;; *) echo "got $a";; esac; done\n' > tool; chmod +x tool"#,
        CALL_APP,
        "got 22",
    ),
    serves(
        "zhit serve --listen app.sock --per-request --slots 4 -- base64",
        "",
        CALL_APP,
        "MjI=",
    ),
    serves(
        "zhit serve --pool pdf",
        "export ZHIT_LAYOUT=new.yaml",
        CALL_PDF,
        "42, says",
    ),
    serves("zhit listen app.sock --wait 10s --timeout 30s", ECHO, CALL_APP, "b'22'"),
    ends("zhit listen app.sock -- python3 web.py", ECHO, "b'22'"),
    serves(
        "zhit listen --pool pdf",
        "export ZHIT_LAYOUT=new.yaml; zhit worker --pool pdf &",
        CALL_PDF,
        "42, says",
    ),
    ends("zhit check new.yaml", "", "new.yaml is valid: 0 hosts, 1 pool"),
    ends("zhit client --local --builtin whoami a b c", "", "request 3\n"),
    ends("zhit client < names.txt", SORT, "a\nb\n"),
    ends("zhit ping", ECHO, "1 worker, 1 slot: 1 idle, 0 busy"),
    ends("zhit client one two three", ECHO, "one\ntwo\nthree\n"),
    Case {
        then: "cmp big.iso reply && echo the same",
        ..ends(
            "zhit client < big.iso > reply",
            "zhit worker --builtin echo & zhit ping --wait-ready 20s >/dev/null; head -c 3000000 /dev/urandom > big.iso",
            "the same\n",
        )
    },
    ends("seq 1000 | zhit client --lines", ECHO, "\n999\n1000\n"),
    ends(
        "zhit client --wait 1m --timeout 10s < report.txt",
        "zhit worker --builtin echo & echo sums > report.txt",
        "sums\n",
    ),
    ends("zhit client --local --handler 'tr a-z A-Z' hello", "", "HELLO\n"),
    ends(
        "zhit client --pool ./app.sock --methods",
        LIBRARY,
        "repeat(text, times)\n",
    ),
    ends(
        "zhit client --local --methods --format typescript -- ./server > app.mts",
        LIBRARY_PROGRAM,
        "",
    ),
    ends(
        "zhit client --pool ./app.sock --call repeat text=ho times:=3",
        LIBRARY,
        "hohoho\n",
    ),
    Case {
        then: "cat out.txt",
        ..ends(
            "zhit client --pool ./app.sock --call upper source@- --into out.txt < in.txt",
            LIBRARY,
            "TEA\n",
        )
    },
    ends("zhit client -- --version", ECHO, "--version\n"),
    ends(
        "zhit client --hold -- sh -ec 'zhit client begin; zhit client commit'",
        ECHO,
        "begin\ncommit\n",
    ),
    ends("zhit client --open --ttl 1h", ECHO, "alpha/"),
    ends("zhit ping --hits", OPEN_HIT, "1 Hit"),
    serves(
        "zhit top",
        ECHO_TO_FILE,
        WATCH_NEW_WORKER,
        "default: 1 host, 1 slot: 1 idle, 0 busy; 0 waiting\ndefault: 1 host, 3 slots: 3 idle, 0 busy; 0 waiting\n",
    ),
    ends(
        "zhit broadcast clear-cache",
        "zhit worker --on-broadcast cat & zhit ping --wait-ready 20s >/dev/null",
        "alpha/w1: clear-cache",
    ),
    ends(
        "zhit broadcast --pool maps --call drop_cache prefix=tiles/",
        MAPS,
        ": dropped tiles/\n",
    ),
    ends("zhit broadcast --dry-run", WEB, "alpha/w"),
    ends(
        "zhit broadcast --pool web --batch 4 --stop-after 2 reload",
        WEB,
        ": done\n",
    ),
    ends(
        "zhit ping --wait-ready 30s && zhit client Hello",
        "zhit worker &",
        "World\n",
    ),
    ends(
        "zhit ping --count 5 --interval 200ms --format json",
        ECHO,
        "{\"answered\":5,",
    ),
    ends("zhit ping alpha/w1/1", ECHO, "idle"),
    ends(
        "zhit ping --hops --pool web --count 1000",
        WEB,
        "\nclient-slot     1000     0 ",
    ),
    Case {
        then: "complete -p zhit",
        ..ends("source <(zhit completions bash)", "", "-F _zhit_names")
    },
    serves(
        r"zhit worker --request-end $';\n.print {mark}' -- sqlite3 -bail shop.db",
        "",
        "zhit client --wait 20s 'select 1 union select 2'",
        "1\n2\n",
    ),
    ends("zhit keygen", "", "zhit1"),
    ends("zhit keygen -y", "zhit keygen >/dev/null", "zhit1"),
    ends("zhit keygen --out /etc/zhit/key", "", "zhit1"),
    serves("zhit metrics 9420", ECHO, READ_HEALTH, "\r\n\r\nok\n"),
    serves("zhit worker --slots 4 -- sort &", "", FOUR_SLOTS, "a\nb\n"),
    serves("zhit worker --slots 4 -- sort", "", FOUR_SLOTS, "a\nb\n"),
    serves(
        "zhit worker --pool count -- sh -c 'tr a-z A-Z | wc -c'",
        "",
        "zhit client --wait 20s --pool count 'five '",
        "5\n",
    ),
    serves(
        "zhit worker --framing lines --warm 1 -- python3 -u shell.py",
        "echo 'import sys\nfor line in sys.stdin: print(line.strip())' > shell.py",
        "zhit client --wait 20s one two",
        "one\ntwo\n",
    ),
    serves("zhit worker", "", "zhit client --wait 20s Hello", "World\n"),
    serves("zhit broker", "", WAIT_FOR_NEW_BROKER, "broker pid "),
    serves(
        "zhit broker --takeover --force",
        BROKER,
        WAIT_FOR_NEW_BROKER,
        "broker pid ",
    ),
    serves(
        "zhit broker --cluster test",
        "",
        "until zhit ping --cluster test 2>/dev/null | grep \"broker pid $! \"; do :; done",
        "broker pid ",
    ),
];

/// For each pool in examples.yaml: the client's requests as bash words, and text that the replies must contain.
const POOLS: [(&str, &str, &str); 11] = [
    ("desk/render", "$'10\\n9\\n'", "9\n10\n"),
    ("desk/count", "'one two one'", "2\n"),
    ("desk/sessions", "a b", "a 1\nb 2\n"),
    (
        "desk/sqlite",
        "'create table t as select 1 union select 2' 'select * from t'",
        "1\n2\n",
    ),
    ("desk/pages", "20 22", "42, says thread "),
    ("desk/pdf", "20 22", "42, says thread "),
    ("desk/echo", "hello", "hello\n"),
    ("demo/default", "$'b\\na\\n'", "a\nb\n"),
    ("shop/render", "$'b\\na\\n'", "a\nb\n"),
    ("farm/render", "$'b\\na\\n'", "a\nb\n"),
    ("attic/default", "hello", "hello\n"),
];

/// This pool is skipped because it needs a database at a fixed path. postgres.rs tests a similar one.
const DATABASE: &str = "desk/sql";

const LAYOUTS: &str = include_str!("../../examples.yaml");
const LAYOUT_PAGE: &str = include_str!("../../man/zhit-layout.5");

pub(crate) fn trials() -> Vec<Test> {
    let examples = COMMANDS.into_iter().flat_map(|command| {
        cli::examples(command).map(move |(what, line)| {
            let name = format!("examples::{command}::{}", name_of(what));
            named(name, &needs(line), move || does_what_it_says(line))
        })
    });
    let pools = pools().into_iter().map(|pool| {
        let name = format!("examples::layouts::{}", name_of(&pool));
        let needs: &[_] = if matches!(&*pool, "desk/pages" | "desk/pdf") {
            &["python3"]
        } else if pool == "desk/sqlite" {
            &["sqlite3"]
        } else {
            &[]
        };
        named(name, needs, move || serves_as_its_layout_says(&pool))
    });
    let others = [
        test(&[], every_case_belongs_to_an_example).default_tier(),
        test(&[], the_layouts_in_the_man_page_are_valid).default_tier(),
    ];
    examples.chain(pools).chain(others).collect()
}

/// Returns the programs that an example needs but that may not be installed.
fn needs(line: &str) -> Vec<&'static str> {
    let has_listener = line.starts_with("zhit serve") || line.starts_with("zhit listen") || line.contains(".sock");
    let has_server = has_listener || line.contains("--call");
    ["python3", "jq", "sqlite3"]
        .into_iter()
        .filter(|program| line.contains(program) || (has_server && *program == "python3"))
        .collect()
}

fn does_what_it_says(line: &str) {
    let case = CASES.iter().find(|case| case.line == line);
    let Case {
        before,
        then,
        serves,
        prints,
        ..
    } = case.unwrap_or_else(|| panic!("no case for the example: {line}"));
    // Tests must not write to /etc.
    let line = line.trim_end_matches(" &").replace("/etc/", "etc/");
    let end = if *serves { " &" } else { "" };
    let [first, second] = &addresses(&["alpha", "beta"])[..] else {
        unreachable!("two hosts have two addresses")
    };
    let before = before.replace("ADDRESS_1", first).replace("ADDRESS_2", second);
    run_script(&format!("{PROJECT}\n{before}\n{line}{end}\n{then}"), prints);
}

/// Runs a script, checks that its output contains `prints`, and stops its background jobs.
fn run_script(script: &str, prints: &str) {
    let host = Host::new();
    let ended = bash(&host, &format!("trap 'kill $(jobs -p); wait' EXIT\n{script}"));
    let text = ended.code(0).text();
    assert!(text.contains(prints), "the script:\n{script}\nprinted:\n{text}");
    host.stop();
}

fn every_case_belongs_to_an_example() {
    let examples: BTreeSet<&str> = COMMANDS
        .into_iter()
        .flat_map(cli::examples)
        .map(|(_, line)| line)
        .collect();
    let cases: BTreeSet<&str> = CASES.iter().map(|case| case.line).collect();
    assert_eq!(
        cases.difference(&examples).next(),
        None,
        "no page has this example any more"
    );
    let cases: BTreeSet<String> = POOLS.iter().map(|(pool, ..)| (*pool).to_owned()).collect();
    let pools = pools().into_iter().collect();
    assert_eq!(
        cases.difference(&pools).next(),
        None,
        "examples.yaml has no such pool any more"
    );
}

/// The pools of examples.yaml, as CLUSTER/POOL.
fn pools() -> Vec<String> {
    let layouts = layout::parse_all("examples.yaml", LAYOUTS).expect("valid layouts");
    let pools = layouts
        .iter()
        .flat_map(|(cluster, layout)| layout.pools.keys().map(move |pool| format!("{cluster}/{pool}")));
    pools.filter(|pool| pool != DATABASE).collect()
}

fn serves_as_its_layout_says(pool: &str) {
    let case = POOLS.iter().find(|(name, ..)| *name == pool);
    let (_, requests, prints) = case.unwrap_or_else(|| panic!("no case for the pool {pool} of examples.yaml"));
    let (cluster, pool) = pool.split_once('/').expect("a cluster and a pool");
    // Replace alpha's key with a newly generated one.
    let script = format!(
        "sed \"/alpha:/s/key: [a-z0-9]*/key: $(zhit keygen)/\" examples.yaml > layout.yaml
        ln -s libraries/python/server.py server; ln -s server pdf-server
        export ZHIT_LAYOUT=layout.yaml
        zhit --cluster {cluster} worker --pool {pool} &
        zhit --cluster {cluster} client --wait 20s --pool {pool} {requests}"
    );
    run_script(&script, prints);
}

fn the_layouts_in_the_man_page_are_valid() {
    let (_, examples) = LAYOUT_PAGE.split_once("\n.SH EXAMPLES\n").expect("examples");
    let blocks: Vec<&str> = examples
        .split("\n.fi\n")
        .filter_map(|part| part.split_once(".nf\n"))
        .map(|(_, text)| text)
        .collect();
    assert!(blocks.len() > 1, "{examples}");
    for block in blocks {
        layout::parse("zhit-layout.5", &block.replace("\\-", "-"), None).expect("a valid layout");
    }
}
