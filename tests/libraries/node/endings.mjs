// A page of test_calls.py: node endings.mjs ORDERS NATIVE. The servers are the class Orders, and dotnet/library.cpp.

import assert from "node:assert/strict";
import { Hit, Instance, Lost } from "../../../libraries/node/zhit.mjs";

const [orders, native] = process.argv.slice(2);
const warnings = [];
process.removeAllListeners("warning").on("warning", ({ message }) => warnings.push(message));

async function* cut() {
  yield "start";
  throw new RangeError("the visitor has left");
}

/** Returns how many requests `close` sent, and checks what it warned of. */
async function closeAfter(address, work, warning) {
  const hit = new Hit(address);
  const instance = await Instance.open(hit);
  await work(instance);
  let asked = 0;
  hit.ask = (...all) => {
    asked++;
    return Hit.prototype.ask.apply(hit, all);
  };
  await instance.close();
  await instance.close();
  await new Promise(setImmediate);
  assert.match(warnings.splice(0).join("\n"), warning ?? /^$/);
  return asked;
}

const upload = (instance) => assert.rejects(instance.call("size", [cut()]), RangeError);
await closeAfter(orders, () => {});
await closeAfter(orders, (instance) => upload(instance).then(() => assert.rejects(instance.signatures(), Lost)));
await closeAfter(orders, upload, /^.*may roll back.*$/);
await closeAfter(orders, upload);

const typeset = (instance) => instance.call("typeset", [[]]);
const release = async (instance) => (await typeset(instance)).release();
async function leaveLoop(instance) {
  const tokens = await instance.call("tokens", [5]);
  await tokens.next();
  await tokens.return();
}
async function releaseAfterAbort(instance) {
  const page = await typeset(instance);
  const control = new AbortController();
  const call = instance.call("rest", [], {}, { signal: control.signal });
  control.abort();
  await assert.rejects(call, { name: "AbortError" });
  page.release();
}
assert.equal(await closeAfter(native, release), 1);
assert.equal(await closeAfter(native, typeset), 0);
assert.equal(await closeAfter(native, leaveLoop), 0);
assert.equal(await closeAfter(native, (instance) => release(instance).then(() => instance.call("rest"))), 0);
assert.equal(await closeAfter(native, releaseAfterAbort, /cannot wait for the destructors/), 0);
await closeAfter(native, async (instance) => (await instance.call("fuse")).release(), /failed or may not have run/);

console.log("passed");
