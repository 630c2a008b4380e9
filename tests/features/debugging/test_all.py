"""After an error, a deadline or a crash in the middle of the request `all`, no later call runs and nothing commits."""

import json
import sys

import fixtures
import pytest
import zhit
from support import ROOT, eventually, limits, raises

from .documents import all_of, report_of, without_core_files

pytestmark = pytest.mark.needs("cc")

IN_C = """
#include "zhit_methods.h"

static void log_event(const char *text) { FILE *file = fopen("events", "a"); fprintf(file, "%s ", text); fclose(file); }
static void create(zhit_call *c) { zhit_return_handle(c, "Cart", malloc(1)); }
static void destroy(void *cart) { log_event("destroyed"); free(cart); }
static void put(zhit_call *c) { log_event(zhit_text(c, 0)); }
static void fail(zhit_call *c) { zhit_raise(c, "KeyError", "no tea"); }
static void linger(zhit_call *c) { log_event("late"); while (!zhit_cancelled(zhit_hit_of(c))) poll(NULL, 0, 1); }
static void crash(zhit_call *c) { abort(); }
static void split(zhit_call *c) { pid_t child = fork(); if (child) waitpid(child, NULL, 0); }
static void letter(zhit_call *c) { zhit_return_bytes(c, "a", 1); }
static void bump(zhit_call *c) { for (int i = 0; i < 2; i++) zhit_return_int(c, ++*(char *)zhit_bytes(c, i)); }
static const zhit_type types[] = {{"Cart", destroy}, {0}};
static const zhit_method methods[] = {{"create()", create}, {"Cart.put(text item)", put}, {"Cart.fail()", fail},
    {"Cart.linger()", linger}, {"Cart.crash()", crash}, {"Cart.split()", split}, {"letter()", letter},
    {"bump(bytes first, bytes second)", bump}, {0}};

int main(void) {
    zhit_methods server = {.size = sizeof server, .methods = methods, .types = types};
    return zhit_serve_methods(&server, NULL);
}
"""
IN_PYTHON = """
import os, time, zhit

def log_event(text):
    with open("events", "a") as file: file.write(text + " ")

class Cart:
    def __del__(self): log_event("destroyed")
    def put(self, item): log_event(item)
    def fail(self): raise KeyError("no tea")
    def crash(self): os.abort()
    def split(self):
        if child := os.fork(): os.waitpid(child, 0)
    def linger(self):
        log_event("late")
        while not zhit.cancelled(): time.sleep(0.001)

class Shop:
    handles = (Cart,)
    def __enter__(self): return self
    def __exit__(self, kind, *_): log_event("rollback" if kind else "commit")
    def create(self): return Cart()
"""


@pytest.fixture(params=["c", "c recorded", "python"])
def route(request):
    return request.param


@pytest.fixture
def address(site, route):
    site.env["PYTHONPATH"] = str(ROOT / "python")
    site.write("shop.py", IN_PYTHON)
    command = [sys.executable, "-m", "zhit.host", "shop:Shop"] if route == "python" else [fixtures.c(IN_C, "-w", name="shop.c")]
    flags = ["--record", "records"] if "recorded" in route else []  # Such a worker lends no connection.
    site.worker("--slots", "1", "--crashes", "crashes", *flags, "--server", "--", *command, preexec_fn=without_core_files)
    return site.listener("--wait", "60s")


def around(method):
    """Returns a request that calls this method between two others."""
    tea, milk = ({"method": "put", "of": 1, "args": [item]} for item in ("tea", "milk"))
    return all_of({"do": "open"}, {"method": "create"}, tea, {"method": method, "of": 1}, milk)


def events_in(site):
    path = site.folder / "events"
    return path.read_text().split() if path.exists() else []


def ending(route, how):
    return [how, "destroyed"] if route == "python" else ["destroyed"]


def test_an_error_rolls_back_before_the_final_reply(site, address, route):
    with zhit.Hit(address) as hit:
        *_, error, final = map(json.loads, hit.ask(around("fail")).splitlines())
        assert events_in(site) == ["tea", *ending(route, "rollback")]
    assert "no tea" in error["error"]["message"]
    assert final == {"value": None, "ran": 4}


def test_only_the_server_goes_on_after_a_method_has_forked(site, address, route):
    with zhit.Hit(address) as hit:
        assert json.loads(hit.ask(around("split")).splitlines()[-1]) == {"value": None, "ran": 5}
        assert events_in(site) == ["tea", "milk", *ending(route, "commit")]


@pytest.mark.parametrize("route", ["c"])
def test_a_c_method_may_change_each_copy_of_a_result(address):
    bump = {"method": "bump", "args": [{"$": "result", "v": 0}] * 2}
    with zhit.Hit(address) as hit:
        assert hit.ask(all_of({"method": "letter"}, bump, bump)).count(b'{"value":[98,98]}') == 2


def test_a_deadline_rolls_back_even_if_the_method_returns(site, address, route):
    for seconds in limits(1):
        site.write("events", "")
        with zhit.Hit(address, timeout=seconds) as hit, raises(zhit.Timeout) as caught:
            hit.ask(around("linger"))
        if "during Cart.linger" in str(caught[0]):
            break
    eventually("the cart is destroyed", lambda: "destroyed" in events_in(site))
    assert events_in(site) == ["tea", "late", *ending(route, "rollback")]


def test_a_crash_loses_the_whole_request_and_names_its_method(site, address):
    with zhit.Hit(address) as hit, raises(zhit.Lost, "during Cart.crash, the server") as caught:
        hit.ask(around("crash"))
    assert caught[0].may_have_run
    assert ", method Cart.crash" in report_of(site, caught[0])
    assert events_in(site) == ["tea"]
