// Calls the C server libraries/conformance/drivers/c-methods: methods.mjs ADDRESS

import assert from "node:assert/strict";
import { PassThrough, Readable, Writable } from "node:stream";
import { text } from "node:stream/consumers";
import { Hit, Instance, Lost } from "../../../libraries/node/zhit.mjs";

const address = process.argv[2];
const server = await Instance.connect(address);

assert.ok((await server.signatures()).includes("Thing.part(text name)"));

// Values.
assert.equal(await server.call("nothing"), null);
assert.equal(await server.call("echo_int64", [-(2n ** 63n)]), -(2n ** 63n));
for (const number of [2, 0.1, -0, 1e21, NaN]) assert.equal(await server.call("echo_double", [number]), number);
assert.equal(await server.call("subtract", [], { b: 2, a: 7 }), 5);
assert.deepEqual(await server.call("divide", [7], { b: 2 }), [3, 1]);
assert.deepEqual(await server.call("upper", [Buffer.from("abc")]), [3, Buffer.from("ABC")]);

// Arrays.
for (const [method, array] of [
  ["echo_ints", Int32Array.of(0, 1, -2).subarray(1)],
  ["echo_int64s", BigInt64Array.of(2n ** 62n)],
  ["echo_doubles", Float64Array.of(0.5, -0, 2)],
  ["echo_doubles", new Float64Array(0)],
]) {
  assert.deepEqual(await server.call(method, [array]), array);
  assert.deepEqual(await server.call(method, [], { values: [...array] }), array);
}

// Errors.
await assert.rejects(server.call("divide", [7, 0]), { name: "Raised", type: "DivisionByZero", message: /divide 7/ });
await assert.rejects(server.call("echo_int", ["1"]), { type: "TypeError", message: /value/ });
await assert.rejects(server.call("volume", [new Float64Array(2)]), { type: "ValueError", message: /sides/ });

// Handles.
const thing = await server.call("make", ["a"]);
assert.equal(thing.class, "native:Thing");
assert.equal(await server.call("name_of", [], { thing }), "a");
const part = await thing.call("part", ["b"]);
await assert.rejects(server.call("name_of", [part]), { type: "TypeError", message: /thing/ });
thing.release();
assert.deepEqual([await part.call("name"), await server.call("destroyed")], ["a/b", ""]);
part.release();
assert.equal(await server.call("destroyed"), "b a ");

// Streams in both directions at once.
const letters = (pieces) => Readable.from(Array(pieces).fill(Buffer.alloc(100_000, "a")));
const into = new PassThrough();
const received = text(into);
assert.equal(await server.call("upper", [], { body: letters(50) }, { into }), 5_000_000);
into.end();
assert.ok((await received) === "A".repeat(5_000_000));
await assert.rejects(server.call("upper", [letters(1), letters(1)]), /only one/);
await assert.rejects(server.call("upper", [[letters(1)]]), /of its own/);
await assert.rejects(server.call("pattern", [1], {}, { into }), /still open/);
await assert.rejects(server.call("echo_int", [letters(50)]), { type: "TypeError" });

// A signal ends a call whose stream stalls, and the Hit goes on.
const cancel = new AbortController();
const stalled = (write) => new Writable({ highWaterMark: 1, write });
const cancelling = { into: stalled(() => cancel.abort()), signal: cancel.signal };
await assert.rejects(server.call("log_and_wait", [], {}, cancelling), { name: "AbortError" });
assert.equal(await server.call("digests"), 0);

// A cut upload never counts.
async function* cut() {
  yield* letters(3);
  throw new Error("cut");
}
await assert.rejects(server.call("digest", [cut()]), /cut/);
await assert.rejects(server.call("nothing"), Lost);
await server.close();

for (const [write, error] of [
  [(hit) => hit.close(), Lost],
  [(_, stream) => stream.destroy(new Error("full")), /full/],
  [(_, stream) => stream.destroy(), /into is closed/],
]) {
  const hit = new Hit(address);
  const page = await Instance.connect(hit);
  const stream = stalled(() => write(hit, stream));
  assert.equal(await page.call("digests"), 0);
  await assert.rejects(page.call("pattern", [1e7], {}, { into: stream }), error);
  await assert.rejects(page.call("nothing"), Lost);
}

// A session gets the last releases of its page.
const session = new Hit(address, { ttl: "60s" });
const first = await Instance.connect(session);
(await first.call("make", ["last"])).release();
await first.close();
const second = await Instance.connect(new Hit(address, { hit: session.key }));
assert.equal(await second.call("destroyed"), "last ");
await second.close();

// After open, an array of numbers is a plain array.
const opened = await Instance.open(address);
assert.deepEqual(await opened.call("echo_ints", [Int32Array.of(1, 2)]), [1, 2]);
await assert.rejects(opened.call("crash"), Lost);
await opened.close();
console.log("passed");
