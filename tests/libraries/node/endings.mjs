// A page of test_calls.py: node endings.mjs ORDERS NATIVE. The servers are Orders with one slot, and dotnet/library.cpp.

import assert from "node:assert/strict";
import { Hit, Instance, Lost } from "../../../libraries/node/zhit.mjs";

const [orders, native] = process.argv.slice(2);
const transaction = (work, hit = orders) => Instance.with(hit, [], {}, work);

async function* cut() {
  yield "start";
  throw new RangeError("the visitor has left");
}

const cutUpload = (method) => (instance) => assert.rejects(instance.call(method, [cut()]), RangeError);
const abort = (method) => (instance) => {
  const control = new AbortController();
  const call = instance.call(method, [], {}, { signal: control.signal });
  control.abort();
  return assert.rejects(call, { name: "AbortError" });
};

/** Checks what the last `__exit__` got. With one slot, this Hit begins only after that. */
async function expect(outcome) {
  assert.equal(await transaction((instance) => instance.call("last_outcome")), outcome);
}

assert.equal(await Instance.with(orders, [], { name: "tea" }, (instance) => instance.call("name")), "tea");
await expect("commit");
await transaction((instance) => assert.rejects(instance.call("missing"), { name: "Raised" }));
await expect("commit");

const own = new RangeError("no exchange rate");
const fail = () => Promise.reject(own);
const isOwn = (error) => error === own;
await assert.rejects(transaction(fail), isOwn);
await expect("RuntimeError");
await assert.rejects(Instance.with(orders, ["unsaveable"], {}, fail), isOwn);
await expect("RuntimeError");

// Only a session's last web request can commit, so a block with a ttl never runs.
const session = new Hit(orders, { ttl: "10m" });
await assert.rejects(transaction(fail, session), { name: "TypeError", message: /with a ttl/ });
await new Hit(orders, { hit: session.key }).close();
await expect("Lost");

// A normal end that cannot commit throws.
for (const [work, outcome] of [
  [cutUpload("size"), "Lost"],
  [abort("name"), "Lost"],
  [(instance) => void instance.call("missing").catch(() => {}), "Lost"],
  [(instance) => instance.close(), "RuntimeError"],
  [(instance) => void instance.close(), "RuntimeError"],
]) {
  await assert.rejects(transaction(work), Lost);
  await expect(outcome);
}
await assert.rejects(transaction(abort("name")), /catch that call's error outside Instance\.with/);
await expect("Lost");
await assert.rejects(Instance.open({ ask: () => {} }), /replace ask on a Hit/);
await assert.rejects(
  Instance.with(orders, ["unsaveable"], {}, () => {}),
  { type: "OSError" },
);

for (const open of [Instance.open, Instance.connect]) {
  await assert.rejects(open(orders), /Instance\.with/);
  await expect("Lost");
}

/** Returns how many requests `close` sent. */
async function closeAfter(steps, options) {
  const hit = new Hit(native, options);
  const instance = await Instance.open(hit);
  for (const step of steps) await step(instance);
  let asked = 0;
  hit.ask = (...all) => {
    asked++;
    return Hit.prototype.ask.apply(hit, all);
  };
  await Promise.all([instance.close(), instance.close()]);
  return asked;
}

const rest = (instance) => instance.call("rest");
const typeset = (instance) => instance.call("typeset", [[]]);
const fuse = (instance) => instance.call("fuse");
assert.equal(await closeAfter([rest]), 0);
assert.equal(await closeAfter([typeset, rest]), 1);
assert.equal(await closeAfter([typeset], { ttl: 1 }), 0);
assert.equal(await closeAfter([typeset, abort("rest")]), 0);
assert.equal(await closeAfter([typeset, abort("rest"), rest]), 1);
assert.equal(await closeAfter([typeset, cutUpload("rest")]), 0);
await assert.rejects(closeAfter([fuse]), Lost);
await assert.rejects(transaction(fuse, native), Lost);

console.log("passed");
