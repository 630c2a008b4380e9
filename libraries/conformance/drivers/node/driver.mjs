// The driver of the Node client. libraries/conformance/README.md describes its commands.

import readline from "node:readline";
import { setTimeout } from "node:timers/promises";
import { Busy, Failed, Hit, Lost } from "../../../node/zhit.mjs";

const PERIOD = Buffer.from(Array.from({ length: 251 }, (_, index) => index));
const ADLER_MODULUS = 65521;

const toHex = (value) => Buffer.from(value ?? "").toString("hex") || "-";
const fromHex = (word) => Buffer.from(word === "-" ? "" : word, "hex");

function pattern(start, length) {
  const skipped = start % PERIOD.length;
  return Buffer.alloc(skipped + length, PERIOD).subarray(skipped);
}

function* pieces(length, size) {
  for (let start = 0; start < length; start += size) yield pattern(start, Math.min(size, length - start));
}

async function* trickle() {
  for (;;) yield await setTimeout(10, Buffer.alloc(1));
}

async function sum(reply) {
  let [length, low, high] = [0, 1, 0];
  for await (const piece of reply) {
    length += piece.length;
    for (let index = 0; index < piece.length; index++) {
      low = (low + piece[index]) % ADLER_MODULUS;
      high = (high + low) % ADLER_MODULUS;
    }
  }
  return `sum ${length} ${high * 65536 + low}`;
}

function option(word) {
  const [name, value] = word.split("=");
  return [name, ["wait", "timeout", "ttl"].includes(name) ? Number(value) : String(fromHex(value))];
}

function describe(error) {
  if (error instanceof Failed) return `failed ${error.code} ${toHex(error.reason)}`;
  if (error instanceof Busy) return `busy ${error.code} ${toHex(error.reason)}`;
  if (error instanceof Lost) return `lost ${error.code} ${error.answered} ${error.mayHaveRun} ${toHex(error.reason)}`;
  return error.name === "AbortError" ? "cancelled" : `error ${toHex(error.message || error.code)}`;
}

let hit;

const ask = async (request, options) => `reply ${toHex(await hit.ask(fromHex(request), options))}`;

const commands = {
  abilities: () => "abilities tls progress cancel trickle keep announce verdict",
  open(addresses, ...words) {
    hit = new Hit(String(fromHex(addresses)), Object.fromEntries(words.map(option)));
    return "ok";
  },
  ask,
  large: async (length) => sum([await hit.ask(pattern(0, Number(length)))]),
  stream: (length, size) => sum(hit.stream(pieces(Number(length), Number(size)))),
  trickle: () => sum(hit.stream(trickle())),
  watch(request) {
    const onProgress = ({ done, total, text }) => console.log(`progress ${done} ${total} ${toHex(text)}`);
    return ask(request, { onProgress });
  },
  cancel(request) {
    const controller = new AbortController();
    return ask(request, { signal: controller.signal, onProgress: () => controller.abort() });
  },
  key: () => `key ${toHex(hit.key)}`,
  async close() {
    await hit?.close();
    return "ok";
  },
};

for await (const line of readline.createInterface({ input: process.stdin })) {
  const [command, ...words] = line.split(" ");
  try {
    console.log(await commands[command](...words));
  } catch (error) {
    console.log(describe(error));
  }
}
await hit?.close().catch(() => {}); // Nobody reads an answer any more.
