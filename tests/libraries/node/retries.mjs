// A page of test_calls.py: node retries.mjs BUSY ADDRESS. The first listener has no worker, and the second has a class.

import assert from "node:assert/strict";
import fs from "node:fs";
import { Readable } from "node:stream";
import { Busy, Hit } from "../../../libraries/node/zhit.mjs";

const [busy, address] = process.argv.slice(2);
const LIST = '{"do":"list"}\n';
const ask = (to, source) => Hit.with(to, {}, async (hit) => JSON.parse(await hit.ask(source)));

function* generate() {
  yield LIST;
}

async function* stall() {
  yield LIST;
  await new Promise(() => {});
}

fs.writeFileSync("upload", LIST);
for (const source of [fs.createReadStream("upload"), Readable.from([LIST]), generate(), stall()]) {
  await assert.rejects(ask(busy, source), Busy);
  await assert.rejects(ask(address, source), /an earlier call consumed it/);
}

const sent = generate();
assert.ok((await ask(address, sent)).value);
await assert.rejects(ask(address, sent), /an earlier call consumed it/);

for (const source of [{ [Symbol.iterator]: generate }, new Blob([LIST])]) {
  await assert.rejects(ask(busy, source), Busy);
  assert.ok((await ask(address, source)).value);
}

// Nothing is lost if a source was empty, or if its request never began.
const empty = Readable.from([]);
const unreadable = { code: 65 }; // The server has received an empty request.
await assert.rejects(ask(address, empty), unreadable);
await assert.rejects(ask(address, empty), unreadable);
const unread = generate();
await assert.rejects(ask("missing.sock", unread), { code: "ENOENT" });
assert.ok((await ask(address, unread)).value);

console.log("passed");
