"""examples/kubernetes, without a cluster."""

import json
import re
import textwrap

import fixtures
import pytest
from support import PATIENCE, ROOT

# tests/environment installs PyYAML along with kubernetes-validate, and only if the machine has kubectl.
pytestmark = pytest.mark.needs("kubernetes-validate")

EXAMPLE = ROOT / "examples/kubernetes"
EXCESS_MIB = 200  # How far a server can exceed its limit before zhit stops it.
ZHIT_MIB = 100


def parse(text):
    import yaml

    return list(yaml.safe_load_all(text))


def read(name):
    return parse((EXAMPLE / name).read_text())


def mebibytes(size):
    number, unit = re.fullmatch(r"(\d+)([MG])iB?", size).groups()
    return int(number) * {"M": 1, "G": 1024}[unit]


@pytest.fixture
def template():
    return read("zhit.yaml")[1]["spec"]["template"]


@pytest.fixture
def web_pod():
    return read("web.yaml")[0]["spec"]["template"]["spec"]


@pytest.fixture
def handler():
    return read("layout.yaml")[0]["pools"]["pages"]["handler"]


def test_every_container_has_requests_and_a_memory_limit(template, web_pod):
    for container in [*template["spec"]["containers"], *web_pod["initContainers"], *web_pod["containers"]]:
        assert {kind: set(sizes) for kind, sizes in container["resources"].items()} == {"requests": {"cpu", "memory"}, "limits": {"memory"}}


def test_old_and_new_servers_together_fit_into_the_pods_memory(template, handler):
    servers = 2 * handler.get("processes", 1) * (mebibytes(handler["kill_memory"]) + EXCESS_MIB)
    assert servers + ZHIT_MIB <= mebibytes(template["spec"]["containers"][0]["resources"]["limits"]["memory"])


def test_the_slowest_web_request_ends_within_the_grace_period(web_pod):
    app, command = (EXAMPLE / "app.py").read_text(), web_pod["initContainers"][0]["command"]
    wait, timeout = (int(command[command.index(flag) + 1].removesuffix("s")) for flag in ("--wait", "--timeout"))
    reading, sleep = (int(re.search(rf"{name} = (\d+)", app)[1]) for name in ("timeout", "SECONDS_MAX"))
    pre_stop = int(web_pod["containers"][0]["lifecycle"]["preStop"]["exec"]["command"][1])
    assert pre_stop + reading + wait + app.count("hit.ask(") * timeout + sleep < web_pod["terminationGracePeriodSeconds"]


def test_the_pod_monitor_selects_the_metrics_port(template):
    monitor = read("podmonitor.yaml")[0]["spec"]
    labels = template["metadata"]["labels"]
    ports = {port["name"]: port["containerPort"] for container in template["spec"]["containers"] for port in container["ports"]}
    assert [monitor["selector"]["matchLabels"], labels[monitor["jobLabel"]]] == [labels, "zhit"]
    assert [ports[endpoint["port"]] for endpoint in monitor["podMetricsEndpoints"]] == [9420]


@pytest.mark.needs("promtool")
def test_the_autoscaling_queries_count_each_hit_once(site):
    """Each minute, Prometheus reads a pod once for each port. The pod zhit-1 has a burst, and later moves its pages to zhit-0."""
    rule = re.search(r"```yaml\n(.*?)```", (EXAMPLE / "README.md").read_text(), re.DOTALL)[1]
    adapter = parse(textwrap.dedent(rule))[0][0]["metricsQuery"].replace("<<.Series>>", "zhit_load").replace("<<.GroupBy>>", "pod")
    adapter = adapter.replace("<<.LabelMatchers>>", 'namespace="clock",pod="zhit-1",pool="pages"')
    keda = read("keda.yaml")[0]["spec"]["triggers"][0]["metadata"]["query"]
    loads = {"zhit-0": "6 6 6 6 6 6 6 6 12 12", "zhit-1": "6 6 6 36 6 6 6 6 stale"}
    series = [
        {"series": f'zhit_load{{namespace="clock",pod="{pod}",pool="pages",container="{container}"}}', "values": values}
        for pod, values in loads.items()
        for container in ("worker", "health")
    ]
    cases = [(adapter, "3m30s", '{pod="zhit-1"}', 16), (keda, "2m30s", "{}", 12), (keda, "9m30s", "{}", 12)]
    tests = [{"expr": query, "eval_time": at, "exp_samples": [{"labels": labels, "value": load}]} for query, at, labels, load in cases]
    site.write("queries.yml", json.dumps({"tests": [{"interval": "1m", "input_series": series, "promql_expr_test": tests}]}))
    site.run("promtool", "test", "rules", "queries.yml")


@pytest.mark.needs("cc", "/usr/share/zoneinfo/UTC")
def test_zhit_stops_the_memory_bomb_and_keeps_serving(site, handler):
    server = fixtures.c(EXAMPLE / "server.c", "-O1", "-Wall", "-Wextra", "-Werror")
    site.write("layout.yaml", json.dumps({"cluster": "default", "pools": {"pages": {"handler": {**handler, "server": [str(server)]}}}}))
    site.env["ZHIT_LAYOUT"] = str(site.folder / "layout.yaml")
    site.worker("--pool", "pages")
    client = ["zhit", "client", "--pool", "pages", "--wait", f"{PATIENCE}s"]
    site.run(*client, "bomb", code=6)
    assert "memory" in site.log("run"), site.log("run")
    assert " UTC from " in site.run(*client, "UTC")
