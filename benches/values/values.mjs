// The client in Node. clients.py describes the commands.
import { Buffer } from "node:buffer";
import process from "node:process";
import readline from "node:readline";

const { Instance, Raised } = await import(process.argv[3]);
const typed = (item, Type) => [item, (count) => new Type(count).fill(Type.name.startsWith("Big") ? 7n : 7)];
const containers = {
  Buffer: ["bytes", (count) => Buffer.alloc(count, 7)],
  Int8Array: typed("i8", Int8Array),
  Int16Array: typed("i16", Int16Array),
  Uint16Array: typed("u16", Uint16Array),
  Int32Array: typed("i32", Int32Array),
  Uint32Array: typed("u32", Uint32Array),
  BigInt64Array: typed("i64", BigInt64Array),
  BigUint64Array: typed("u64", BigUint64Array),
  Float32Array: typed("f32", Float32Array),
  Float64Array: typed("f64", Float64Array),
  "Array of integers": ["i32", (count) => Array.from({ length: count }, (_, i) => i % 100)],
  "Array of floats": ["f64", (count) => Array.from({ length: count }, (_, i) => i * 0.37)],
  string: ["text", (count) => Buffer.alloc(count, "0123456789").toString()],
};

let server, method, value, count;

async function answer(command, name, direction, size) {
  if (command === "prepare") {
    const [item, make] = containers[name];
    await server?.close();
    server = await (name.startsWith("Array") ? Instance.open(process.argv[2]) : Instance.connect(process.argv[2]));
    count = Number(size);
    method = `${direction}_${item}`;
    value = direction === "down" ? count : make(count);
  } else if (command === "collect") {
    globalThis.gc();
    globalThis.gc(); // This waits until the first has freed its buffers.
  } else {
    const result = await server.call(method, [value]);
    if ((result.length ?? result) !== count) throw new Error("cannot measure: a result is wrong");
  }
  return null;
}

function refuse(error) {
  if (error instanceof RangeError || error instanceof Raised) return "refused";
  throw error;
}

console.log(JSON.stringify(Object.fromEntries(Object.entries(containers).map(([name, [item]]) => [name, item]))));
for await (const line of readline.createInterface(process.stdin)) {
  console.log(JSON.stringify(await answer(...line.split("\t")).catch(refuse)));
}
