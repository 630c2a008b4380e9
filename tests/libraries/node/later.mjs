// A page of test_calls.py: node later.mjs BANK NATIVE. The servers are its class Bank with one slot, and c-methods.

import assert from "node:assert/strict";
import fs from "node:fs";
import { setTimeout } from "node:timers/promises";
import { Busy, Hit, Instance, Lost } from "../../../libraries/node/zhit.mjs";

const [bank, native] = process.argv.slice(2);

/** Returns what the bank has done since the last time. With one slot, this Hit begins only after the earlier one. */
async function events() {
  const text = await Instance.later(bank, ["reader"], {}, (reader) => reader.call("take_events"));
  return text.get().trim().split("\n");
}

let first, last;
function around(method, hit = bank, options = {}) {
  const work = (instance) => {
    first = instance.call("note", ["first"]);
    instance.call(method);
    last = instance.call("note", ["last"]);
  };
  return Instance.later(hit, [], { name: "writer" }, work, options);
}

await around("rest");
assert.deepEqual([first.get(), last.get(), await events()], ["first", "last", ["first", "last", "commit"]]);

await assert.rejects(around("fail"), { name: "Raised", type: "KeyError" });
assert.throws(() => last.get(), /did not run/);
assert.deepEqual([first.get(), await events()], ["first", ["first", "rollback"]]);

await assert.rejects(around("work", new Hit(bank, { timeout: "3s" })), { name: "Failed", code: 124 });
assert.throws(() => first.get(), /may have run/);
assert.deepEqual(await events(), ["first", "rollback"]);

// A page may abort its other Hits with the first error, which says nothing about their calls.
for (const reason of [new Error("gone"), new Busy("another pool is full"), new Lost("another Hit did not run")]) {
  const control = new AbortController();
  const aborted = around("work", bank, { signal: control.signal });
  while (!fs.existsSync("events")) await setTimeout(10);
  control.abort(reason);
  await assert.rejects(aborted, (error) => error === reason);
  assert.throws(() => first.get(), /may have run/);
  assert.deepEqual(await events(), ["first", "rollback"]);
}

await assert.rejects(around("crash"), { name: "Lost" });
assert.throws(() => last.get(), /may have run/);
assert.deepEqual(await events(), ["first"]);

// A moved parameter fails, with and without later.
const moved = ["note", ["a", "b"], {}, { names: ["suffix", "text"] }];
const callMoved = (instance) => instance.call(...moved);
for (const block of [Instance.later, Instance.with])
  await assert.rejects(block(bank, ["reader"], {}, callMoved), { type: "TypeError" });

const results = await Instance.later(native, [], {}, (server) => {
  const thing = server.call("make", ["tea"]);
  return [thing.call("name"), server.call("name_of", [thing]), server.call("echo_ints", [[1, 2]])];
});
assert.deepEqual(
  results.map((later) => later.get()),
  ["tea", "tea", Int32Array.of(1, 2)],
);
const notHandle = (server) => server.call("make", ["tea"]).call("name").call("name");
await assert.rejects(Instance.later(native, [], {}, notHandle), { name: "Raised", type: "TypeError" });
await assert.rejects(
  Instance.later(native, [], {}, (server) => (last = server.call("crash"))),
  { name: "Lost" },
);
assert.throws(() => last.get(), /may have run/);

console.log("passed");
