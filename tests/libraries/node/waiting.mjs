// A long first request that can be cancelled stays in the client until the Hit has its slot. A mock is the listener.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import net from "node:net";
import { Hit, Lost } from "../../../libraries/node/zhit.mjs";

const mock = net.createServer();
await once(mock.listen("mock.sock"), "listening");
const ANNOUNCE = "H\0\0\0\x0bannounce=1\n";

async function begin(size, signal) {
  const hit = new Hit("mock.sock");
  const reply = hit.ask(Buffer.alloc(size), { signal });
  const [socket] = await once(mock, "connection");
  const [first] = await once(socket, "data");
  return { hit, reply, socket, first: first.toString("latin1") };
}

const control = new AbortController();
const cancelled = await begin(65537, control.signal);
assert.ok(cancelled.first === ANNOUNCE, "only the options are sent");
cancelled.socket.on("data", () => assert.fail("the request was sent"));
control.abort();
await Promise.all([assert.rejects(cancelled.reply, { name: "AbortError" }), once(cancelled.socket, "end")]);
await assert.rejects(cancelled.hit.ask("next"), Lost);

// Any other request goes out at once, and so does this one after G.
const { signal } = new AbortController();
for (const [size, options, waits] of [
  [65536, signal, false],
  [65537, undefined, false],
  [65537, signal, true],
]) {
  const { hit, reply, socket, first } = await begin(size, options);
  assert.equal(first[0], waits ? "H" : "E");
  if (waits) {
    socket.write("G\0\0\0\0");
    const [bytes] = await once(socket, "data");
    assert.equal(bytes.toString("latin1", 0, 1), "E");
  }
  socket.write("E\0\0\0\x01a");
  assert.equal(String(await reply), "a");
  await hit.close();
}
mock.close();
console.log("passed");
