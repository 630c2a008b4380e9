// A page of test_calls.py: node retries.mjs BUSY ADDRESS. The first listener has no worker, and the second has a class.

import assert from "node:assert/strict";
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import net from "node:net";
import { Readable } from "node:stream";
import { Busy, Hit } from "../../../libraries/node/zhit.mjs";

const [busy, address] = process.argv.slice(2);
const LIST = '{"do":"list"}\n';
const ask = (to, source) => Hit.with(to, {}, async (hit) => JSON.parse(await hit.ask(source)));

function* generate() {
  yield LIST;
}

async function* generateLater() {
  yield LIST;
}

async function request() {
  const server = http.createServer().listen(0, "127.0.0.1").unref();
  await once(server, "listening");
  http.request(`http://127.0.0.1:${server.address().port}`, { method: "POST" }, (reply) => reply.resume()).end(LIST);
  const [stream, response] = await once(server, "request");
  return stream.once("end", () => response.writeHead(200, { connection: "close" }).end());
}

fs.writeFileSync("upload", LIST);
const sources = [fs.createReadStream("upload"), Readable.from([LIST]), generate(), generateLater(), await request()];
for (const source of [...sources, new Blob([LIST]).stream(), new Blob([LIST]), { [Symbol.iterator]: generate }]) {
  await assert.rejects(ask(busy, source), Busy);
  assert.ok((await ask(`${busy},${busy},${address}`, source)).value);
}

// An abort while the request waits for its slot.
const silent = net.createServer().listen("silent.sock");
const control = new AbortController();
const waiting = generate();
const call = new Hit("silent.sock").ask(waiting, { signal: control.signal });
const [link] = await once(silent, "connection");
await once(link, "data");
control.abort();
await Promise.all([assert.rejects(call, { name: "AbortError" }), once(link, "close")]);
assert.ok((await ask(address, waiting)).value);

// The frame C cannot overtake a request that fills the socket.
const [large, second] = [Buffer.alloc(32 << 20), new AbortController()];
const stuck = new Hit("silent.sock").ask(large, { signal: second.signal });
const [full] = await once(silent, "connection");
await once(full, "readable");
second.abort();
await assert.rejects(stuck, { name: "AbortError" });
let received = 0;
for await (const piece of full) assert.ok((received += piece.length) < large.length, "the request is complete");
silent.close();

const sent = generate();
assert.ok((await ask(address, sent)).value);
await assert.rejects(ask(address, sent), /an earlier call consumed it/);

// Nothing is lost if a source was empty, or if its request never began.
const empty = Readable.from([]);
const unreadable = { code: 65 }; // The server has received an empty request.
await assert.rejects(ask(address, empty), unreadable);
await assert.rejects(ask(address, empty), unreadable);
const unread = generate();
await assert.rejects(ask("missing.sock", unread), { code: "ENOENT" });
assert.ok((await ask(address, unread)).value);

console.log("passed");
