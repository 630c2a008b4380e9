// The scenarios of test_pages.py: pages.mjs ADDRESS NAME. Without arguments, it lists the names.
// The process must exit by itself, so no case may leave a socket or timer.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { getEventListeners } from "node:events";
import { createReadStream } from "node:fs";
import { PassThrough, Readable, Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { Hit, HitError, Lost } from "../../../libraries/node/zhit.mjs";

const [address = "", name] = process.argv.slice(2);
const files = address.startsWith("tls://") ? { certificate: "own.pem", ca: "ca.pem" } : {};
const count = async (hit) => String(await hit.ask("count"));
const ABORTED = { name: "AbortError" };

const cases = {
  async "a cancelled request leaves the Hit usable"(hit) {
    const controller = new AbortController();
    const reports = [];
    const onProgress = (progress) => {
      reports.push(progress);
      controller.abort();
    };
    await assert.rejects(hit.ask("wait", { signal: controller.signal, onProgress }), ABORTED);
    assert.deepEqual(reports, [{ done: 1, total: 2, text: "half" }]);
    assert.equal(await count(hit), "2");
    assert.deepEqual(getEventListeners(controller.signal, "abort"), []);
  },

  async "a request that is cancelled before its turn does not run"(hit) {
    const controller = new AbortController();
    const first = hit.ask("first");
    const second = hit.ask("second", { signal: controller.signal });
    controller.abort();
    await assert.rejects(second, ABORTED);
    await assert.rejects(hit.stream("third", { signal: controller.signal }).next(), ABORTED);
    assert.equal(String(await first), "first");
    assert.equal(await count(hit), "2");
  },

  async "the rest of a cancelled reply does not reach the next call"(hit) {
    const controller = new AbortController();
    const pieces = hit.stream(randomBytes(3e6), { signal: controller.signal });
    await pieces.next();
    controller.abort();
    await assert.rejects(pieces.next(), ABORTED);
    assert.equal(await count(hit), "2");
  },

  async "a cancelled upload ends the Hit"(hit) {
    const controller = new AbortController();
    async function* upload() {
      yield "half";
      controller.abort();
      yield "the rest";
    }
    await assert.rejects(hit.ask(upload(), { signal: controller.signal }), ABORTED);
    await assert.rejects(hit.ask("next"), { name: "Lost", message: /cancelled/ });
  },

  async "an upload that fails ends the Hit"(hit) {
    await hit.ask("first");
    const upload = new PassThrough();
    upload.write("half");
    setImmediate(() => upload.destroy(new Error("the visitor has disconnected")));
    await assert.rejects(hit.ask(upload), /the visitor/);
    await assert.rejects(hit.ask("next"), Lost);
  },

  async "an upload that fails before it is read rejects the call"(hit) {
    const missing = createReadStream("missing.csv");
    const pieces = hit.stream(missing);
    await new Promise((resolve) => missing.on("close", resolve));
    await assert.rejects(pieces.next(), { code: "ENOENT" });
    const page = Hit.with(address, {}, (other) => other.ask(new PassThrough().destroy(new Error("too early"))));
    await assert.rejects(page, /too early/);
  },

  async "close and the deadline end a call that waits behind an abandoned stream"(hit) {
    await hit.stream("endless").next();
    await Promise.all([assert.rejects(hit.ask("next"), { name: "Lost", message: /closed/ }), hit.close()]);
    const page = Hit.with(address, { deadline: 500 }, async (other) => {
      await other.stream("endless").next();
      await other.ask("next");
    });
    await assert.rejects(page, { name: "Lost", message: /deadline/ });
  },

  async "lists of numbers are bytes"(hit) {
    const list = { 0: 65, 1: 66, length: 2, [Symbol.iterator]: Array.prototype.values };
    for (const request of [[65, 66], ["65", "66"], [65.5, 256 + 66], list, Buffer.from("AB").toJSON()]) {
      assert.equal(String(await hit.ask(request)), "AB");
    }
    await assert.rejects(hit.ask(["text"]), TypeError);
  },

  async "a cancelled download frees the slot"(hit) {
    const visitor = new Writable({ write: (piece, encoding, done) => done(new Error("the visitor has disconnected")) });
    await assert.rejects(pipeline(hit.stream("endless"), visitor), /the visitor/);
    assert.equal(await Hit.with(address, {}, count), "1");
    await assert.rejects(hit.ask("next"), { name: "Lost", code: 6, answered: 0, mayHaveRun: 1 });
  },

  async "close ends the calls that wait"(hit) {
    const calls = [hit.ask("wait", { onProgress: () => hit[Symbol.asyncDispose]() }), hit.ask("next")];
    await Promise.all(calls.map((call) => assert.rejects(call, HitError)));
  },

  async "a server may answer while it reads"() {
    const request = randomBytes(3e6);
    await Hit.with(address, { pool: "echo" }, async (hit) => {
      assert.ok(request.equals(await hit.ask(request)));
      assert.ok(request.equals(await hit.ask(Readable.from([request.subarray(0, 9), request.subarray(9)]))));
    });
  },

  async "a last page that asks nothing ends the session"() {
    const key = await Hit.with(address, { ...files, ttl: "10m" }, async (hit) => (await count(hit)) && hit.key);
    await new Hit(address, { ...files, ttl: "10m", hit: key }).close();
    assert.equal(await Hit.with(address, { ...files, ttl: "10m", hit: key }, count), "2");
    await new Hit(address, { ...files, hit: key }).close();
  },

  async "the deadline ends the Hit"() {
    const page = Hit.with(address, { deadline: 200 }, (hit) => hit.ask("wait"));
    await assert.rejects(page, { name: "Lost", message: /deadline of 200 ms/ });
  },

  async "wrong options are named"() {
    assert.throws(() => new Hit(address, { wait: -1 }), /option wait/);
    assert.throws(() => new Hit(address, { ttl: NaN }), /option ttl/);
    assert.throws(() => new Hit(address, { timeout: Infinity }), /1 or more milliseconds, or "365d"/);
    await Hit.with(address, { pool: "echo", timeout: "365d" }, (hit) => hit.ask("x"));
    assert.throws(() => new Hit(address, { deadline: 2 ** 31 }), /1 to 2147483647/);
    assert.throws(() => new Hit(address, { pool: "p".repeat(65537 - "pool=".length) }), /limit is 65536 bytes/);
    await new Hit(address, { pool: "p".repeat(65536 - "pool=".length) }).close();
    assert.throws(() => new Hit(`${address},`), /empty address/);
    assert.throws(() => new Hit("tcp://127.0.0.1:65536"), /HOST:PORT/);
    assert.throws(() => new Hit("p".repeat(108)), /too long/);
  },
};

if (name === undefined) {
  console.log(Object.keys(cases).join("\n"));
} else {
  await Hit.with(address, files, cases[name]);
  assert.equal(await Hit.with(address, files, count), "1", "the only slot is free");
}
