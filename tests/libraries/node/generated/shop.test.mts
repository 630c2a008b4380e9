// Calls the class Shop of shop.py at $ADDRESS.

import assert from "node:assert/strict";
import { PassThrough, Readable } from "node:stream";
import { text } from "node:stream/consumers";
import test from "node:test";
import { runInNewContext } from "node:vm";
import { Handle, Instance, Value } from "zhit";
import { Cart, Right, Shop, type Item, type Misc } from "./shop.mjs";

const address = process.env["ADDRESS"]!;

function check(name: string, work: (shop: Shop) => Promise<void>) {
  for (const start of ["open", "connect"] as const) {
    test(`${name}, after ${start}`, async () => {
      const instance = await Instance[start](address);
      await work(Shop.of(instance)).finally(() => instance.close());
    });
  }
}

const label = { text: "tea" };
const part: Item = { price: "1.50", size: "SMALL", rights: Right.READ, place: null, label, parts: [] };

check("records and enums arrive as their own classes", async (shop) => {
  const item: Item = { ...part, rights: Right.READ | Right.WRITE, place: { x: 1, y: 0.5 }, parts: [part] };
  assert.deepEqual(await shop.item({ value: item }), item);
  const start = "Item(price=Decimal('1.50'), size=<Size.SMALL: 's'>, rights=<Right.";
  const seen = (await shop.seen()).replace(/\w+\|\w+/, "BOTH");
  const inner = `${start}READ: 1>, place=None, label={'text': 'tea'}, parts=[])`;
  assert.equal(seen, `${start}BOTH: 3>, place=Point(x=1.0, y=0.5), label={'text': 'tea'}, parts=[${inner}])`);
});

check("all other types make the round trip", async (shop) => {
  const misc: Misc = {
    day: "2026-12-24",
    hour: "18:00:00",
    aware: new Date(0),
    naive: "2026-12-24T18:00:00",
    span: -1500,
    key: "12345678-1234-5678-1234-567812345678",
    file: "/a/b",
    raw: Buffer.of(1),
    pairs: new Set([[1, 2]]),
    by_number: new Map([[1, 2]]),
    by_name: { ["__proto__"]: "1", $: "2" },
  };
  assert.deepEqual(await shop.misc({ value: misc }), misc);
  const seen = await shop.seen();
  for (const part of ["day=datetime.date(", "hour=datetime.time(", "naive=datetime.datetime(", "key=UUID("]) {
    assert.ok(seen.includes(part), seen);
  }
  assert.match(seen, /Path\('\/a\/b'\), raw=b'\\x01', pairs=\{\(1, 2\.0\)\}, by_number=\{1: 2\.0\}, by_name=.*Decimal/);
  assert.deepEqual(await shop.by_number({ value: new Map() }), new Map());
});

check("a promise or another built-in object is not an empty dict or record", async (shop) => {
  for (const value of [Promise.resolve(), new Date(), new URLSearchParams("a=b")] as never[]) {
    await assert.rejects(shop.by_name({ value }), /cannot send \w+ as a dict or record/);
    await assert.rejects(shop.item({ value: { ...part, label: value } }), /cannot send \w+ as a dict or record/);
  }
  assert.deepEqual(await shop.by_name({ value: runInNewContext("new Map([['a', 1]])") }), { a: 1 });
});

check("an int stays an int, and a float a float", async (shop) => {
  for (const [value, seen] of [[2, "2.0"] as const, [-0, "-0.0"] as const, [1e21, "1e+21"] as const]) {
    assert.deepEqual([await shop.real({ value }), await shop.seen()], [value, seen]);
  }
  assert.deepEqual([await shop.integer({ value: -0 }), await shop.seen()], [0, "0"]);
  assert.equal(await shop.integer({ value: 2n ** 80n }), 2n ** 80n);
  await assert.rejects(shop.integer({ value: 1.5 }), /cannot send 1.5 as an integer/);
  assert.equal(await shop.as_float({ value: 2n ** 60n }), 2 ** 60);
  const half = new Value("npscalar", Float64Array.of(0.5), { dtype: "<f8", shape: [] });
  assert.equal(await shop.as_float({ value: half }), 0.5);
});

check("a result that contradicts its annotation throws", async (shop) => {
  await assert.rejects(shop.as_float({ value: null }), /the result of as_float: expected a number, but got null/);
  for (const value of [2n ** 60n + 1n, 10n ** 400n]) {
    await assert.rejects(shop.as_float({ value }), /expected a number, but got BigInt/);
  }
  const items = await shop.as_items({ value: [new Value("enum", "LARGE", { class: "shop:Size" }), 7, 8] });
  assert.deepEqual(await items.next(), { done: false, value: "LARGE" });
  await assert.rejects(items.next(), /expected one of SMALL, LARGE, but got Number/);
  assert.equal((await items.next()).done, true);
});

check("a handle of another class throws", async (shop) => {
  await shop.as_basket({ value: await shop.basket() });
  const error = /expected a handle of Basket, but got a handle of shop:Cart/;
  await assert.rejects(shop.as_basket({ value: await shop.cart() }), error);
});

check("each kind of parameter gets its argument", async (shop) => {
  assert.equal(await shop.mixed(), "(1, 2, 3, (), 4)");
  assert.equal(await shop.mixed({ a: 5, c: 6, d: null }), "(5, 2, 6, (), None)");
  assert.equal(await shop.mixed({ a: 5, b: 6, c: 7, rest: ["x", 8], d: 9 }), "(5, 6, 7, ('x', 8), 9)");
  await assert.rejects(shop.mixed({ b: 5 }), /cannot call mixed without a/);
});

check("a derived class may hide a method, and an untyped parameter takes a typed handle", async (shop) => {
  assert.equal(await (await shop.basket()).total({ currency: "EUR" }), "3 EUR");
  const echoed = await shop.untyped({ value: await shop.cart() });
  assert.ok(echoed instanceof Handle);
  assert.equal(await shop.total_of({ cart: Cart.of(echoed) }), 3);
});

check("a generator of bytes is also a download", async (shop) => {
  for (const source of [Readable.from(["t", "ea"]), Buffer.from("tea")]) {
    const into = new PassThrough();
    assert.deepEqual([await shop.upper_into({ source }, { into }), await text(into.end())], [7, "TEA"]);
  }
  await assert.rejects(shop.upper({ source: await shop.chunks() }), /a generator of the same instance/);
  assert.equal(await text(await shop.chunks()), "ab");
});

test("later returns typed placeholders", async () => {
  const [total, item, mixed] = await Instance.later(address, [], {}, (later) => {
    const shop = Shop.later(later);
    return [shop.total_of({ cart: shop.cart() }), shop.item({ value: part }), shop.mixed({ a: 5 })] as const;
  });
  assert.deepEqual([total.get(), item.get(), mixed.get()], [3, part, "(5, 2, 3, (), 4)"]);
  assert.equal(item.get(), item.get());
});
