// What `Instance.later` sends, and how it reads each kind of reply. A mock stands in for the listener.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import net from "node:net";
import { Readable } from "node:stream";
import { inspect } from "node:util";
import { Busy, Failed, Hit, Instance, Lost } from "../../../libraries/node/zhit.mjs";

const address = "mock.sock";
let answer;
let requests = [];
const mock = net.createServer((socket) => {
  socket.on("data", (bytes) => {
    if (bytes.toString("latin1", 0, 1) === "H") bytes = bytes.subarray(5 + bytes.readUInt32BE(1));
    if (bytes.length === 0) return;
    requests.push(bytes.subarray(5).toString());
    socket.end(answer);
  });
});
await once(mock.listen(address), "listening");

function frame(type, payload) {
  const head = Buffer.from(`${type}....`);
  head.writeUInt32BE(payload.length, 1);
  return Buffer.concat([head, Buffer.from(payload, "latin1")]);
}
const line = (head) => `${JSON.stringify(head)}\n`;
const piece = (head) => line({ piece: line(head).length }) + line(head);
const reply = (pieces, last) => frame("E", pieces.map(piece).join("") + line(last));
const error = (name) => ({ error: { classes: [`builtins:${name}`], message: "no" } });
const opened = { value: null };

let made;
function threeCalls(frames, hit = address) {
  [answer, requests] = [frames, []];
  return Instance.later(hit, ["tea"], {}, (shop) => {
    const bytes = Buffer.from("a");
    const cart = shop.call("cart", [bytes]);
    bytes.fill("b");
    return (made = [cart, cart.call("put", [1], {}, { names: ["count"] }), shop.call("pay", [[cart]])]);
  });
}
const results = () => made.map((later) => later.get());
const allThrow = (pattern) => made.forEach((later) => assert.throws(() => later.get(), pattern));
const values = [opened, { value: 1 }, { value: 2 }, { value: 3 }];

assert.equal(await threeCalls(reply(values, { value: null, ran: 4 })), made);
assert.deepEqual(results(), [1, 2, 3]);
const messages = [
  line({ args: ["tea"], kwargs: {}, do: "open", buffers: [] }),
  `${line({ args: [{ $: "bytes", v: 0 }], kwargs: {}, method: "cart", accept: ["ndarray"], buffers: [1] })}a`,
  line({ args: [1], kwargs: {}, method: "put", of: 1, names: ["count"], accept: ["ndarray"], buffers: [] }),
  line({ args: [[{ $: "result", v: 1 }]], kwargs: {}, method: "pay", accept: ["ndarray"], buffers: [] }),
];
assert.deepEqual(requests, [line({ do: "all", buffers: messages.map(({ length }) => length) }) + messages.join("")]);
assert.throws(() => made[0].call("put"), /block of later has ended/);

// After the block, a placeholder converts like its result.
const date = { $: "datetime", v: "2026-12-24T18:00:00+00:00" };
await threeCalls(reply([opened, { value: 1 }, { value: date }, { value: [null] }], { value: null, ran: 4 }));
assert.equal(JSON.stringify(made), '[1,"2026-12-24T18:00:00.000Z",[null]]');
assert.deepEqual([`${made[0]}`, made[0] + 1, +made[1]], ["1", 2, Date.parse(date.v)]);

// A block may await anything else, inspect a placeholder, and return one.
answer = reply(values.slice(0, 3), { value: null, ran: 3 });
const returned = await Instance.later(address, [], {}, async (instance) => {
  const shop = await Promise.resolve(instance);
  assert.equal(inspect([shop.call("cart")]), "[ [placeholder for the result of cart] ]");
  await made[0];
  return shop.call("pay");
});
assert.equal(returned.get(), 2);

// A span is the parent of every call, with and without later. A mere ID is not.
const id = "0af7651916cd43dd8448eb211c80319c";
for (const [trace, parent] of [[id], Array(2).fill(`00-${id}-b7ad6b7169203331-01`)]) {
  await threeCalls(reply(values, { value: null, ran: 4 }), new Hit(address, { trace }));
  answer = reply([], opened);
  await (await Instance.open(new Hit(address, { trace }))).close();
  assert.deepEqual(
    requests.map((request) => JSON.parse(request.split("\n")[0]).traceparent),
    [parent, parent],
  );
}

// A call fails, and so does the close.
await assert.rejects(
  threeCalls(reply([opened, { value: 1 }, error("KeyError")], { ...error("OSError"), ran: 3 })),
  (thrown) => thrown.type === "KeyError" && thrown.suppressed.type === "OSError",
);
assert.equal(made[0].get(), 1);
assert.throws(
  () => made[1].get(),
  ({ message, cause }) => /put: the call failed/.test(message) && cause.type === "KeyError",
);
assert.throws(() => made[2].get(), /pay: the call did not run/);

await assert.rejects(threeCalls(reply(values, { ...error("OSError"), ran: 4 })), { type: "OSError" });
assert.deepEqual(results(), [1, 2, 3]);

const end = (code, mayHaveRun) => frame("X", `\0\0\0${code}${"\0".repeat(15)}${mayHaveRun}why`);
const started = frame("D", piece(opened) + piece({ value: 1 }));
for (const [frames, expected, outcome] of [
  [
    reply([], error("ValueError")),
    { name: "Raised", message: /upgrade its library to zhit 0.18.0.*no/ },
    /did not run/,
  ],
  [end("\x05", "\0"), Busy, /did not run/],
  [end("\x07", "\0"), Lost, /did not run/],
  [end("\x06", "\x01"), Lost, /may have run/],
  [started, Lost, /may have run/],
  [Buffer.concat([started, frame("F", "\0\0\0\x7clate")]), Failed, /may have run/],
  [reply(values.slice(0, 2), { value: null, ran: 2 }), /cannot read the reply/, /may have run/],
  [reply(values, { value: null, ran: 3 }), /cannot read the reply/, /may have run/],
]) {
  await assert.rejects(threeCalls(frames), expected);
  allThrow(outcome);
}
await assert.rejects(threeCalls("", "absent.sock"), { code: "ENOENT" });
allThrow(/did not run/);

// None of these sends anything.
const [foreign] = made;
for (const [expected, work, options, hit = address] of [
  [/no exchange rate/, () => Promise.reject(new RangeError("no exchange rate"))],
  [/stream in later/, (shop) => shop.call("read", [Readable.from([])])],
  [/option into/, (shop) => shop.call("read", [], {}, { into: {} })],
  [/option names/, (shop) => shop.call("read", [], {}, { names: "page" })],
  [/outside its block/, (shop) => shop.call("pay", [foreign])],
  [/instance of later/, (shop) => shop.call("pay", [shop])],
  [/has not ended yet/, (shop) => shop.call("cart").get()],
  [/calls in one later/, (shop) => void Array.from({ length: 1_000_001 }, () => void shop.call("put"))],
  [/option onProgress/, () => {}, { onProgress() {} }],
  [{ name: "AbortError" }, () => {}, { signal: AbortSignal.abort() }],
  [/in a session/, () => {}, {}, new Hit(address, { ttl: "1m" })],
  [/in a session/, () => {}, {}, new Hit(address, { hit: "key" })],
]) {
  await assert.rejects(Instance.later(hit, [], {}, work, options), expected);
}
const conversions = [String, Number, JSON.stringify, (one) => one.toString(), (one) => one > 1, (one) => [one].join()];
for (const convert of conversions) {
  const message = /cannot use the placeholder for the result of covers as .*pass the placeholder.*Instance.with/;
  const work = (bank) => assert.throws(() => convert(bank.call("covers")), message);
  await assert.rejects(Instance.later(address, [], {}, work), { name: "TypeError", message });
}
for (const work of [
  async (bank) => (await bank.call("covers")) && bank.call("pay"),
  async (bank) => void (await bank.call("covers")),
  async (bank) => [await bank.call("covers")],
  (bank) => Promise.all([bank.call("covers"), bank.call("pay")]),
  async (bank) => {
    const other = bank.call("balance");
    return (await bank.call("covers")) && other;
  },
  async (bank) => {
    const covers = await bank.call("covers");
    assert.throws(() => bank.call("pay"));
    return covers;
  },
]) {
  await assert.rejects(Instance.later(address, [], {}, work), /cannot await the placeholder for the result of covers/);
}
await once(mock.close(), "close");
assert.deepEqual(requests, []);

console.log("passed");
