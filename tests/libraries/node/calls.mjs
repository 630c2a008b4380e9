// Calls the class Shop of tests/support/python/classes: calls.mjs ADDRESS

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { PassThrough } from "node:stream";
import vm from "node:vm";
import { Failed, Hit, Instance, Lost, Value } from "../../../libraries/node/zhit.mjs";

const address = process.argv[2];
const shop = await Instance.open(address);

// Values.
const show = (...args) => shop.call("show", args);
assert.equal(await show(5n, 2 ** 53, 1e21, 1e-7), "((5, 9007199254740992.0, 1e+21, 1e-07), {})");
assert.equal(await show(undefined, { a: undefined }, new Array(1)), "((None, {}, [None]), {})");
assert.equal(await show(new Uint8Array([1, 97, 2]).subarray(1, 2), new ArrayBuffer(1)), "((b'a', b'\\x00'), {})");
assert.equal(await show(new Value("tuple", [new Set([1])]), Object.create(null)), "((({1},), {}), {})");
assert.equal(await show(vm.runInNewContext("({ a: [new Map([[1, 2]])] })")), "(({'a': [{1: 2}]},), {})");
assert.equal(await shop.call("show", [], { $: "handle", v: 1 }), "((), {'$': 'handle', 'v': 1})");
assert.deepEqual(await shop.call("collections"), [[1, new Set([2])], Buffer.from("a")]);
for (const text of ["ä\udc80\ufffd", "ä\udc80".repeat(20_000)]) assert.ok(text === (await shop.call("echo", [text])));
const large = randomBytes(3_000_000);
assert.ok(large.equals(await shop.call("echo", [large])));
assert.deepEqual(await Promise.all([1, 2, 3].map((number) => shop.call("echo", [number]))), [1, 2, 3]);

// A dict is a plain object, and goes back in Python's order, even if its keys look like numbers.
const dictOf = (keys) => new Map(keys.map((key, index) => [key, index]));
for (const keys of [
  ["b", "42", "7"],
  ["2", "$", "1"],
  ["~1", "1", "~", "~~", "", "01", ',"3":', "__proto__", "0"],
]) {
  const [dict] = await shop.call("echo", [[dictOf(keys)]]);
  assert.deepEqual(structuredClone(dict), Object.fromEntries(dictOf(keys)));
  assert.equal(await show(dict), await show(dictOf(keys)));
}
const ranking = await shop.call("echo", [dictOf(["42", "9", "7"])]);
delete ranking["9"];
Object.assign(ranking, { 1: '{"5":', 7: ["6", "a,", "~8"] });
assert.equal(
  await show(await shop.call("echo", [ranking])),
  `(({'42': 0, '7': ['6', 'a,', '~8'], '1': '{"5":'},), {})`,
);

// An offset keeps its seconds.
const time = new Value("datetime", "1971-06-01T12:00:00-00:44:30");
assert.deepEqual(await shop.call("echo", [time]), time);

// A value that cannot be sent leaves the instance usable.
const circle = [];
circle.push(circle);
await assert.rejects(show(circle), /nested more than 100/);
await assert.rejects(show(new URL("a:b")), /cannot send URL/);
await assert.rejects(show(JSON.rawJSON("1")), /cannot send raw JSON/);
await assert.rejects(show(new DataView(new ArrayBuffer(1))), /cannot send DataView/);
await assert.rejects(show(show), /cannot send Function/);
await assert.rejects(shop.call("echo", 1), /write an array and an object/);

// A small value that passes a limit is refused in little memory.
const repeat = (count, item) => Array(count).fill(item);
const refused = (value, message) => assert.rejects(show(value), { name: "RangeError", message });
await refused(repeat(200_000, "€".repeat(10_000)), /bytes of JSON/);
await refused(repeat(200_000, { ["€".repeat(10_000)]: 1 }), /bytes of JSON/);
await refused(repeat(10_000, repeat(10_000, "a".repeat(50))), /bytes of JSON/);
await refused("\0".repeat(60_000_000), /bytes of JSON/);
await refused(repeat(10_000, repeat(10_000, Buffer.alloc(0))), /buffers/);
await refused(repeat(10_000, large), /bytes: the limit/);
await refused(repeat(10_000, new Value("str", "a".repeat(1_000_000))), /bytes: the limit/);
const wide = { ...repeat(200_000, 0) };
wide[0] = wide;
await refused(wide, /contains itself/);
const marker = new Value("tuple", null);
marker.content = marker;
await refused(marker, /contains itself/);
assert.ok(process.resourceUsage().maxRSS < 600_000, `${process.resourceUsage().maxRSS} KiB`);
assert.equal(await show(repeat(2, { a: [] })), "(([{'a': []}, {'a': []}],), {})");
const long = `a${"😀".repeat(80_000)}"\n`;
assert.equal(await shop.call("show", [long]), `(('${long.replace("\n", "\\n")}',), {})`);

// Markers arrive as a Value, and go back unchanged. This Hit answers with the arguments of the request.
let sent;
const answering = (reply) =>
  Object.assign(new Hit("absent.sock"), { ask: async (request) => Buffer.from(reply(request)) });
const mirror = await Instance.open(
  answering((request) => (sent = String(request.join())).replace('"args":', '"value":')),
);
for (const [value, json] of [
  [new Value("uuid", "12345678-1234-5678-1234-567812345678"), '"v":"12345678-1234-5678-1234-567812345678"'],
  [
    new Value("namedtuple", { x: 1 }, { class: "a:B", attributes: { unit: Infinity } }),
    '"attributes":{"unit":{"$":"float"',
  ],
]) {
  assert.deepEqual(await mirror.call("echo", [value]), [value]);
  assert.ok(sent.includes(json), sent);
}

// After open, an ndarray is a Value. After connect, it is a typed array if one fits.
const echoing = answering((request) =>
  Buffer.from(request.join().toString("latin1").replace('"args":', '"value":'), "latin1"),
);
const typed = await Instance.connect(echoing);
const ndarray = (dtype, shape) => new Value("ndarray", Buffer.alloc(8), { dtype, shape });
assert.deepEqual(await (await Instance.open(echoing)).call("echo", [new Float64Array(1)]), [ndarray("<f8", [1])]);
const arrays = [Int8Array, Int16Array, Uint16Array, Int32Array, Uint32Array, Float32Array].map((type) =>
  type.of(1, -2, 3).subarray(1),
);
arrays.push(BigUint64Array.of(2n ** 63n), ndarray("<i4", [1, 2]), ndarray("|b1", [8]));
assert.deepEqual(await typed.call("echo", arrays), arrays);
assert.deepEqual(await typed.call("echo", [vm.runInNewContext("Float64Array.of(0.5)")]), [Float64Array.of(0.5)]);

// Exceptions.
const error = await shop.call("buy", ["fig"]).catch((error) => error);
assert.ok(error instanceof Failed);
assert.deepEqual([error.message, error.args, error.attributes], ["SoldOut: no fig", ["no fig"], { item: "fig" }]);
assert.deepEqual([error.is("LookupError"), error.is("shop:SoldOut"), error.is("KeyError")], [true, true, false]);
assert.match(error.traceback, /raise SoldOut\(item\)/);

// The next call does not get the reply of a cancelled one.
const abort = new AbortController();
await assert.rejects(shop.call("work", [], {}, { signal: abort.signal, onProgress: () => abort.abort() }), /abort/);
assert.equal(await shop.call("echo", ["next"]), "next");

// The server drops a released handle, and the generator of a loop that has ended.
const thing = await shop.call("make", ["a"]);
const other = await Instance.open(address, [], { close_fails: true });
await assert.rejects(other.call("name_of", [thing]), /another instance/);
for await (const item of await shop.call("count", [9])) {
  assert.deepEqual([thing.class, item, await shop.call("alive")], ["sample:Thing", 0, [1, 1]]);
  break;
}
thing.release();
await assert.rejects(thing.call("name"), /it is released/);
await assert.rejects(show(show), /cannot send/);
assert.deepEqual(await shop.call("alive"), [0, 0]);

// Each end frees its slot, of which there are two.
await assert.rejects(other.close(), { name: "Raised", type: "OSError" });
await other.close();
await assert.rejects(other.call("alive"), Lost);
await assert.rejects(Instance.open(new Hit(address), [], { unknown: 1 }), { type: "TypeError" });
const crashing = await Instance.open(address);
await assert.rejects(crashing.call("crash"), Lost);
await crashing.close();
await assert.rejects(
  shop.call("show", [], {}, { timeout: 1 }),
  /option timeout: the options are signal, onProgress, into/,
);
const into = new PassThrough();
await assert.rejects(shop.call("echo", [Buffer.from("a")], {}, { into }), /it returns bytes, not pieces/);
assert.equal(await shop.call("echo", [1], {}, { into }), 1);
await shop.close();
console.log("passed");
