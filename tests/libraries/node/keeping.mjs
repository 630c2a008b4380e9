// The scenarios of test_keeping.py: keeping.mjs ADDRESS NAME. Without arguments, it lists the names. The server is Shop.

import assert from "node:assert/strict";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import { performance } from "node:perf_hooks";
import process from "node:process";
import timers from "node:timers";
import tls from "node:tls";
import { Hit, Instance, Lost } from "../../../libraries/node/zhit.mjs";
import { proxyTo } from "./proxy.mjs";

const [address = "", name] = process.argv.slice(2);
const files = address.startsWith("tls://") ? { certificate: "own.pem", ca: "ca.pem" } : {};
const port = address.split(":").pop();

// The clock moves only when a scenario says so. The check and the reuse get more real time, because the machine may be busy.
let now = 0;
performance.now = () => now;
const [CHECK_MS, CONNECT_MS, REUSE_MS] = [250, 3000, 30_000];
const LONGER = { [CHECK_MS]: CONNECT_MS, [REUSE_MS]: 10 * REUSE_MS };
globalThis.setTimeout = (work, ms) => timers.setTimeout(work, LONGER[ms] ?? ms);

/** The sockets that the client has opened. A proxy's own are not among them. */
const sockets = [];
for (const module of [net, tls]) {
  const { connect } = module;
  module.connect = (target) => {
    const socket = connect(target);
    if (target.autoSelectFamily) sockets.push(socket);
    return socket;
  };
}
const openSockets = () => sockets.filter((socket) => !socket.destroyed);

const newHit = (options, where = address) => new Hit(where, { ...files, ...options });
const echo = (hit) => Instance.with(hit, [], {}, async (shop) => assert.equal(await shop.call("echo", [1]), 1));

/** Returns how many connections the Hit has opened. */
async function dials(options, where) {
  const before = sockets.length;
  await echo(newHit(options, where));
  return sockets.length - before;
}

const cases = {
  async "only a direct connection is kept by default"() {
    assert.deepEqual([await dials(), await dials(), await dials({ label: "other" })], [1, 0, 0]);
    const never = { keepConnection: false };
    assert.deepEqual([await dials(never), await dials(never), openSockets().length], [1, 1, 1]);
    const proxy = (await proxyTo(address)).address;
    const always = { keepConnection: true };
    assert.deepEqual([await dials(always, proxy), await dials(always, proxy)], [1, 0]);
    assert.deepEqual([await dials({}, proxy), await dials({}, proxy)], [1, 1]);
    assert.throws(() => newHit({ keepConnection: "false" }), /write true or false/);
  },

  async "a web request takes 8 round trips, or 2 with later"() {
    const proxy = await proxyTo(address);
    const hit = () => newHit({ keepConnection: true }, proxy.address);
    await echo(hit());
    proxy.roundTrips = 0;
    await Instance.with(hit(), [], {}, async (shop) => {
      const thing = await shop.call("make", ["tea"]);
      for (let count = 0; count < 4; count++) assert.equal(await thing.call("name"), "tea");
    });
    assert.equal(proxy.roundTrips, 8); // The check, open, five calls and close.
    proxy.roundTrips = 0;
    const names = await Instance.later(hit(), [], {}, (shop) => {
      const thing = shop.call("make", ["tea"]);
      return Array.from({ length: 4 }, () => thing.call("name"));
    });
    assert.equal(names.map((later) => later.get()).join(), "tea,tea,tea,tea");
    assert.deepEqual([proxy.roundTrips, proxy.clients.length], [2, 1]);
  },

  async "later connects only after its block"() {
    await Instance.later(newHit(), [], {}, async () => {
      await new Promise(setImmediate);
      assert.equal(sockets.length, 0);
    });
    assert.equal(sockets.length, 1);
  },

  async "a connection is reused for 30 s"() {
    await dials();
    now = 29_999;
    assert.equal(await dials(), 0);
    const hit = newHit();
    await Instance.with(hit, [], {}, () => (now = 30_000));
    assert.deepEqual([sockets.length, openSockets().length], [1, 0]);
    await dials();
    now = 60_000;
    assert.equal(await dials(), 1);
  },

  async "an idle connection closes when its time is up"() {
    await Instance.with(newHit(), [], {}, () => (now = 29_999));
    const alive = setInterval(() => {}, 1000);
    assert.equal(openSockets().length, 1);
    await Promise.race([
      once(sockets[0], "close"),
      once(sockets[0], "end").then(() => assert.fail("the listener was first")),
    ]);
    clearInterval(alive);
  },

  async "at most 128 connections stay idle"() {
    for (let count = 0; count < 130; count++) await dials({ keepConnection: true }, (await proxyTo(address)).address);
    assert.deepEqual(openSockets(), sockets.slice(2));
  },

  async "a closed Hit cannot disturb the next one"() {
    const control = new AbortController();
    const first = newHit();
    await first.ask('{"do":"list"}\n', { signal: control.signal });
    await first.close();
    await Instance.with(newHit(), [], {}, async (shop) => {
      const call = shop.call("echo", [1]);
      control.abort();
      await assert.rejects(first.ask("x"), Lost);
      await assert.rejects(Instance.later(first, [], {}, assert.fail), /already sent/);
      await first.close();
      assert.equal(await call, 1);
    });
    assert.equal(sockets.length, 1);
  },

  async "a Hit that ends in the middle of a call closes its connection"() {
    const hit = newHit();
    const shop = await Instance.open(hit);
    await assert.rejects(shop.call("work", [], {}, { onProgress: () => hit.close() }), Lost);
    assert.equal(await dials(), 1);
  },

  async "a blocked event loop does not fail the check"() {
    await dials();
    const hit = newHit();
    await new Promise(setImmediate);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, CONNECT_MS + 1);
    await echo(hit);
    assert.equal(sockets.length, 1);
  },

  async "an address that has refused is tried last for 5 s, and never skipped"() {
    const server = net.createServer();
    await once(server.listen(0, "127.0.0.1"), "listening");
    const down = address.replace(port, server.address().port);
    await once(server.close(), "close");
    Math.random = () => 0; // Prefers the first address.
    const both = () => dials({ keepConnection: false }, `${down},${address}`);
    assert.deepEqual([await both(), await both()], [2, 1]);
    now = 4999;
    assert.equal(await both(), 1);
    now = 5000;
    const before = sockets.length;
    await Promise.all([both(), both(), both()]);
    assert.equal(sockets.length - before, 4, "only one Hit tries it again");
    await assert.rejects(dials({}, `${down},absent.sock`), { code: "ECONNREFUSED" });
  },

  async "a connection is reused only with the same certificates"() {
    fs.writeFileSync("other-ca.pem", `${fs.readFileSync(files.ca)}\n`);
    const other = { ca: "other-ca.pem" };
    assert.deepEqual([await dials(), await dials(other), await dials(), await dials(other)], [1, 1, 0, 0]);
    const misnamed = address.replace("localhost", "127.0.0.1");
    process.env.NODE_TLS_REJECT_UNAUTHORIZED = "0";
    assert.deepEqual([await dials({}, misnamed), await dials({}, misnamed)], [1, 0]);
    delete process.env.NODE_TLS_REJECT_UNAUTHORIZED;
    await assert.rejects(dials({}, misnamed), { code: "ERR_TLS_CERT_ALTNAME_INVALID" });
  },

  async "an idle connection does not delay the exit"() {
    assert.deepEqual([await dials(), await dials()], [1, 0]);
    process.on("exit", () => assert.equal(openSockets().length, 1));
  },
};

if (name === undefined) console.log(Object.keys(cases).join("\n"));
else await cases[name]();
