//! A worker finds the key that authorises pickle by its position in the JSON that the Python package writes. So a
//! change to that JSON could put the key into recordings.

use harness::Test;
use support::host::Host;

use crate::documents::bash;
use crate::needs::PLAIN_PYTHON;
use crate::test;

/// Records each form of request that contains the key: an `open`, a job, and an executor's plain job. Then
/// searches the most detailed logs for the keys.
const SCRIPT: &str = r#"
cat > lib.py <<'END'
class Lib:
    def fail(self):
        raise KeyError

def fail():
    raise KeyError
END
cat > main.py <<'END'
import contextlib, pathlib, zhit, lib

def opened(pool):
    with pool.open() as instance:
        instance.fail()

def record(folder, make, send):
    with make(record_failed=folder, record_raised=True) as pool:
        with contextlib.suppress(KeyError):
            send(pool)
        place = pool._Executor__place if isinstance(pool, zhit.Executor) else pool._place
        key = place.running()["key"]
    with open("keys", "a") as keys:
        print(key, file=keys)
    (recording,) = pathlib.Path(folder).glob("*.zhit")
    content = recording.read_bytes()
    print(folder, "has the key:", key.encode() in content, "zeros:", content.count(b'"key":"%b"' % (b"0" * len(key))))

if __name__ == "__main__":
    def pool(**options):
        return zhit.Pool(lib.Lib, processes=1, **options)

    record("open", pool, opened)
    record("job", pool, lambda pool: pool.call("fail"))
    record("plain", lambda **options: zhit.Executor(1, **options), lambda executor: executor.submit(lib.fail).result())
END
ZHIT_LOG=trace python3 -B main.py 2>log || { cat log >&2; exit 1; }
cat "$ZHIT_RUNTIME_DIR"/*/*/broker.log >>log
grep -q 'from a slot' log && grep -q 'leased slot' log && ! grep -F -f keys log
"#;

pub(crate) fn trials() -> Vec<Test> {
    vec![test(&[PLAIN_PYTHON], no_recording_or_log_contains_the_key).default_tier()]
}

fn no_recording_or_log_contains_the_key() {
    let host = Host::new();
    let expected = ["open", "job", "plain"].map(|form| format!("{form} has the key: False zeros: 1\n"));
    bash(&host, SCRIPT).code(0).wrote(&expected.concat());
    host.stop();
}
