// Calls native.cpp at $ADDRESS.

import assert from "node:assert/strict";
import { PassThrough, Readable } from "node:stream";
import { text } from "node:stream/consumers";
import test from "node:test";
import { Hit, Instance, Raised } from "zhit";
import { handleOf, Mode, Native, NativeErrors, Opaque, Shape, Square, Wide, type Word } from "./native.mjs";

const address = process.env["ADDRESS"]!;

function check(name: string, work: (native: Native) => Promise<void>) {
  for (const start of ["open", "connect"] as const) {
    test(`${name}, after ${start}`, async () => {
      const instance = await Instance[start](address);
      await work(Native.of(instance)).finally(() => instance.close());
    });
  }
}

check("an optional argument can be omitted, but not misspelled", async (native) => {
  assert.equal(await native.subtract({ b: 2, a: 7 }), 5);
  assert.equal(await native.subtract({ a: 7 }), 6);
  assert.equal(await native.subtract({ a: 7, b: undefined }), 6);
  // @ts-expect-error
  await assert.rejects(native.subtract({ a: 7, c: 2 }), /cannot call subtract with c: its parameters are a, b/);
  // @ts-expect-error
  await assert.rejects(native.subtract(7, 2), /write an object with a, b/);
  // @ts-expect-error
  await assert.rejects(native.subtract({ a: "7" }), Raised);
});

check("numbers arrive in their declared classes", async (native) => {
  assert.equal(await native.integer({ value: 5n }), 5);
  assert.equal(await native.integer({ value: 2n ** 60n }), 2n ** 60n);
  assert.deepEqual(await native.uint8s({ value: Uint8Array.of(0, 255) }), Uint8Array.of(0, 255));
  assert.deepEqual(await native.int16s({ value: [-1] }), Int16Array.of(-1));
  assert.deepEqual(await native.ints({ value: [] }), Int32Array.of());
  assert.deepEqual(await native.int64s({ value: [1, 2n ** 60n] }), BigInt64Array.of(1n, 2n ** 60n));
  const floats = { a: Float32Array.of(0.1, NaN, -0), $: Float32Array.of() };
  assert.deepEqual(await native.floats({ value: floats }), floats);
  assert.deepEqual(await native.numbers({ value: new Set([1, 2n ** 60n]) }), new Set([1, 2n ** 60n]));
});

check("records, enums, tuples and times make the round trip", async (native) => {
  const word: Word = { text: "tea", box: Float64Array.of(1, 2.5), size: null, color: "green" };
  const wider = { ...word, size: 3, secret: "stays here" };
  assert.deepEqual(await native.words({ value: [word, wider] }), [word, { ...word, size: 3 }]);
  assert.deepEqual(await native.pair({ value: ["a", Uint8Array.of(1)] }), ["a", Buffer.of(1)]);
  for (const value of [0, Mode.write, Mode.read | Mode.write]) assert.equal(await native.mode({ value }), value);
  assert.equal(Wide.low | Wide.high, 2n ** 60n + 1n);
  for (const value of [Wide.low, Wide.low | Wide.high]) assert.equal(await native.wide({ value }), value);
  assert.deepEqual(await native.time({ value: new Date(1_700_000_000_250) }), new Date(1_700_000_000_250));
  for (const value of [0, -0.001, 86_400_001.5]) assert.equal(await native.span({ value }), value);
  assert.equal(await native.unlisted(), 7);
  // @ts-expect-error
  assert.equal((await native.no_text()) satisfies string, null);
});

check("handles inherit, and keep their classes apart", async (native) => {
  const shape = (await native.shape())!;
  const square = Square.of(handleOf(shape));
  assert.deepEqual([await shape.corners(), await square.corners(), await square.save()], [4, 4, "saved"]);
  assert.equal(await native.count({ shapes: [shape, square] }), 2);
  assert.equal(await native.no_shape(), null);
  // @ts-expect-error
  square satisfies Opaque;
  assert.throws(() => Opaque.of(handleOf(shape)), /cannot use the handle of native:Square as Opaque/);
  const fake: Shape = { corners: async () => 3, [Symbol.dispose]() {} };
  await assert.rejects(native.count({ shapes: [fake] }), /cannot send this object as a handle/);
  assert.equal(await native.alive(), 1);
  shape[Symbol.dispose]();
  assert.equal(await native.alive(), 0);
});

check("generators, streams, progress, signals and errors work", async (native) => {
  const sets: Set<number>[] = [];
  for await (const set of await native.modes()) sets.push(set);
  assert.deepEqual(sets, [new Set([1]), new Set([2, 3])]);
  for (const source of [Readable.from(["t", "ea"]), new Blob(["tea"]), Buffer.from("tea")]) {
    const into = new PassThrough();
    assert.equal(await native.copy({ source }, { into }), undefined);
    assert.equal(await text(into.end()), "tea");
  }
  // @ts-expect-error
  await assert.rejects(native.copy({ source: Buffer.from("tea") }), /expected no result, but got Buffer/);
  const stop = new AbortController();
  const waiting = native.wait({ signal: stop.signal, onProgress: ({ text }) => stop.abort(new Error(text)) });
  await assert.rejects(waiting, /half/);
  await assert.rejects(native.fail(), (error) => error instanceof Raised && error.is(NativeErrors.NoSuchPage));
});

test("a later web request restores a typed handle", async () => {
  const hit = new Hit(address, { ttl: "1m" });
  const first = await Instance.connect(hit);
  const saved = handleOf((await Native.of(first).shape())!).save();
  await first.close();
  const second = await Instance.connect(new Hit(address, { hit: hit.key }));
  const square = Square.of(second.restore(saved));
  assert.deepEqual([await square.save(), await Native.of(second).count({ shapes: [square] })], ["saved", 1]);
  await second.close();
});

test("later returns typed placeholders", async () => {
  const [corners, count, floats] = await Instance.later(address, [], {}, (later) => {
    const native = Native.later(later);
    const shape = native.shape();
    // @ts-expect-error
    native.copy;
    return [shape.corners(), native.count({ shapes: [shape] }), native.floats({ value: { a: [1] } })] as const;
  });
  assert.equal(corners.get() + count.get(), 5);
  assert.deepEqual(floats.get(), { a: Float32Array.of(1) });
});

test("any result is an argument", { skip: process.env["IS_OLD"] }, async () => {
  const word: Word = { text: "tea", box: Float64Array.of(1, 2.5), size: null, color: "green" };
  const [ints, words, mode] = await Instance.later(address, [], {}, (later) => {
    const native = Native.later(later);
    const five = native.subtract({ a: 6 });
    const first = native.words({ value: [{ ...word, size: five }] });
    const write = native.mode({ value: Mode.write });
    return [native.ints({ value: [five, 1] }), native.words({ value: first }), native.mode({ value: write })] as const;
  });
  assert.deepEqual([ints.get(), words.get(), mode.get()], [Int32Array.of(5, 1), [{ ...word, size: 5 }], Mode.write]);
});

test(
  "the server converts a placeholder, unless its number would mean something else",
  { skip: process.env["IS_OLD"] },
  async () => {
    const results = await Instance.later(address, [], {}, (later) => {
      const native = Native.later(later);
      const five = native.subtract({ a: 6 });
      assert.throws(() => native.span({ value: five }), /its type is int, .* to timedelta;/);
      assert.throws(() => native.subtract({ a: native.span({ value: 1 }) }), /its type is timedelta, .* to int;/);
      assert.throws(() => native.subtract({ a: native.writing() }), /its type is Mode, .* to int;/);
      return [
        native.integer({ value: five }),
        native.floats({ value: { a: [five] } }),
        native.ints({ value: native.numbers({ value: new Set([five]) }) as never }),
        native.mode({ value: native.subtract({ a: 3 }) }),
      ];
    });
    assert.deepEqual(
      results.map((result) => result.get()),
      [5, { a: Float32Array.of(5) }, Int32Array.of(5), Mode.write],
    );
  },
);
