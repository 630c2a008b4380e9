// Calls the C server libraries/conformance/drivers/c-methods: methods.mjs ADDRESS

import assert from "node:assert/strict";
import { Instance, Lost } from "../../../libraries/node/zhit.mjs";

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
await server.close();

// After open, an array of numbers is a plain array.
const opened = await Instance.open(address);
assert.deepEqual(await opened.call("echo_ints", [Int32Array.of(1, 2)]), [1, 2]);
await assert.rejects(opened.call("crash"), Lost);
await opened.close();
console.log("passed");
