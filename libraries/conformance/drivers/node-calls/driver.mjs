// The driver of Instance. libraries/conformance/README.md describes its commands.

import readline from "node:readline";
import { Readable, Writable } from "node:stream";
import { isDeepStrictEqual } from "node:util";
import { Failed, Hit, Instance, Raised } from "../../../node/zhit.mjs";

const SAMPLES = {
  plain: [null, true, false, 0, -7, 1.5, "", [], { a: [{ b: 1 }] }],
  text: 'ä€😀 "\\\n\0',
  integers: [2 ** 53 - 1, 2n ** 53n, -(2n ** 53n) - 1n, -(2n ** 63n)],
  floats: [0.1, 1e20, -0, Infinity, -Infinity],
  bytes: [Buffer.from([0, 255, 10]), Buffer.alloc(0), Buffer.from("{}\n")],
  forged: { $: "handle", v: 1 },
  keys: new Map().set(5, "a").set("b", 6),
  time: new Date("2026-12-24T18:00:00.250Z"),
  arrays: [Int32Array.of(1, -2), BigInt64Array.of(2n ** 62n), Float64Array.of(0.5, -0)],
};

const PERIOD = 251;
const ADLER_MODULUS = 65521;

const toHex = (text) => Buffer.from(text).toString("hex") || "-";
const fromHex = (hex) => Buffer.from(hex, "hex").toString();
let instance;
let block; // While `Instance.with` runs: the functions that end its work, and the promise of its outcome.

function enterBlock(hit, args, kwargs) {
  return new Promise((onOpen, onError) => {
    const outcome = Instance.with(hit, args, kwargs, (opened) => {
      onOpen(opened);
      return new Promise((succeed, fail) => (block = { succeed, fail, outcome }));
    });
    outcome.catch(onError);
  });
}

/** Ends the work, with this error unless it is undefined. */
async function leaveBlock(error) {
  const { succeed, fail, outcome } = block;
  block = undefined;
  if (error) fail(error);
  else succeed();
  await outcome.catch((thrown) => thrown === error || Promise.reject(thrown));
  return "ok";
}

const commands = {
  abilities: () => "abilities ndarray list stream pieces no-block sessions",
  async open(hex, ...how) {
    const hit = new Hit(fromHex(hex), {
      ttl: how.includes("with-ttl") ? "1m" : undefined,
      hit: how.includes("resumed") ? "key" : undefined,
    });
    const [args, kwargs] = how.includes("with-arguments") ? [["a"], { size: 2 }] : [[], {}];
    instance = undefined;
    if (how.includes("in-block")) instance = await enterBlock(hit, args, kwargs);
    else instance = await (args.length > 0 ? Instance.open(hit, args, kwargs) : Instance.connect(hit));
    return "ok";
  },
  send: (name) => instance.call("is_sample", [name], { value: SAMPLES[name] }),
  fetch: async (name) => isDeepStrictEqual(await instance.call("sample", [name]), SAMPLES[name]),
  async relay() {
    await instance.call("echo", [await instance.call("sample", ["any"])]);
    return "ok";
  },
  call: async (method) => `text ${toHex(await instance.call(method, ["b"], { size: 3 }))}`,
  async handle() {
    const thing = await instance.call("make", ["a"]);
    return `text ${toHex((await thing.call("name")) + (await instance.call("name_of", [thing])))}`;
  },
  restore: async (hex) => `text ${toHex(await instance.restore(fromHex(hex)).call("name"))}`,
  async items() {
    let line = "items";
    for await (const item of await instance.call("count", [2])) line += ` ${item}`;
    return line;
  },
  async upload(length) {
    const pattern = Buffer.alloc(Number(length)).map((_, index) => index % PERIOD);
    return `text ${toHex(await instance.call("digest", [Readable.from(pattern)]))}`;
  },
  async download(length) {
    let [count, low, high] = [0, 1, 0];
    function write(piece, _, done) {
      count += piece.length;
      for (const byte of piece) {
        low = (low + byte) % ADLER_MODULUS;
        high = (high + low) % ADLER_MODULUS;
      }
      done();
    }
    await instance.call("pattern", [Number(length)], {}, { into: new Writable({ write }) });
    return `sum ${count} ${high * 2 ** 16 + low}`;
  },
  signatures: async () => `text ${toHex((await instance.signatures()).join(";"))}`,
  abandon: () => leaveBlock(new Error("abandoned")),
  async close() {
    if (block) return leaveBlock();
    await instance?.close();
    return "ok";
  },
};

function describe(error) {
  if (error instanceof Raised) return `raised ${error.type} ${toHex(error.traceback)}`;
  if (error instanceof Failed) return `failed ${error.code} ${toHex(error.reason)}`;
  return `error ${toHex(error.message)}`;
}

for await (const line of readline.createInterface({ input: process.stdin })) {
  const [command, ...words] = line.split(" ");
  try {
    console.log(String(await commands[command](...words)));
  } catch (error) {
    console.log(describe(error));
  }
}
