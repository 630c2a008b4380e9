//! Uses `promtool` to check zhit's metrics and to test the alerts in `examples/prometheus/`.

use harness::Test;
use support::host::Host;

use crate::documents::bash;
use crate::test;

pub(crate) fn trials() -> Vec<Test> {
    vec![
        test(&["promtool"], metrics_follow_the_conventions),
        test(&["promtool"], alerts_fire_when_they_should),
    ]
}

fn metrics_follow_the_conventions() {
    let host = Host::serving(2, &[]);
    host.client(&["a", "b"]).run().code(0);
    // promtool prints nothing unless it finds a problem.
    let script = "set -o pipefail; zhit ping --format prometheus | promtool check metrics 2>&1";
    bash(&host, script).code(0).wrote("");
    host.stop();
}

fn alerts_fire_when_they_should() {
    let host = Host::new();
    let script = "cd examples/prometheus && promtool check rules alerts.yml && promtool test rules alerts-test.yml";
    bash(&host, script).code(0);
    host.stop();
}
