// libraries/node/check compiles this page with the types of the package.

import fs from "node:fs";
import { Hit, type HitOptions, type Handle, Instance, type Later, Lost, Raised } from "zhit";

interface Rendering {
  scale: number;
}
const rendering: Rendering = { scale: 2 };
const options: HitOptions = { label: "/orders", wait: 2000, ttl: "10m" };
try {
  await using hit = new Hit("page.sock", options);
  const reply: Buffer = await hit.ask("a", { signal: AbortSignal.timeout(1), onProgress: ({ done }) => done + 1 });
  for await (const piece of hit.stream(fs.createReadStream("large.csv"))) piece.equals(reply);
  new Response(await hit.ask("a"));
  const request = new Request("http://shop/");
  for (const body of [request, request.body!, new Blob([]), new File([], "a")]) await hit.ask(body);
  const replies = [await hit.ask("a")];
  replies.push(Buffer.alloc(1) as Buffer);
  // @ts-expect-error A number is no request.
  await hit.ask(1);
} catch (error) {
  if (error instanceof Lost) console.log(error.code + error.answered + error.mayHaveRun, error.reason.trim());
}
const length: number = await Hit.with("page.sock", {}, async (hit) => (await hit.ask("a")).length);
// @ts-expect-error There is no such option.
new Hit("page.sock", { lable: length });

try {
  await using doc = await Instance.open(new Hit("pdf.sock", options), [Buffer.alloc(1)]);
  using page = await doc.call<Handle>("page", [3]);
  (await page.call<Buffer>("render", [], { scale: 2 }, { signal: AbortSignal.timeout(1) })).readUInt8();
  await Instance.open("pdf.sock", [], rendering);
  (await Instance.with("pdf.sock", [], {}, (other) => other.call<string>("title"))).trim();
  const title: Later<string> = await Instance.later("pdf.sock", [], {}, (other) =>
    other.call("page", [3], {}, { names: ["number"] }).call<string>("title"),
  );
  title.get().trim();
  const child = (parent: Later): Later => parent.call("child");
  const last = await Instance.later("pdf.sock", [], {}, async (other) => {
    let node = other.call("root");
    node = child(node);
    // @ts-expect-error A placeholder is always truthy.
    if (other.call("is_empty")) other.call("delete");
    // @ts-expect-error It is no promise either.
    other.call("is_empty").then(() => {});
    return other.call<string>("title", [node]);
  });
  // @ts-expect-error The result keeps its type.
  last.get().toFixed();
  // @ts-expect-error A placeholder has no stream to write to.
  title.call("render", [], {}, { into: process.stdout });
  await doc.call("render", [3], rendering, { names: ["page"] });
  await page.call("render", [], rendering);
  await page.call("render", [], {} as Record<string, unknown>);
  // @ts-expect-error The named arguments are no array.
  await doc.call("page", [], [3]);
  // @ts-expect-error The positional arguments are an array.
  await doc.call("page", 3);
} catch (error) {
  if (error instanceof Raised && error.is("KeyError")) console.log(error.type.trim(), error.traceback.trim());
}

// A session that has no key yet must compile with exactOptionalPropertyTypes, too.
await new Hit("page.sock", { hit: process.env.KEY }).ask("a", { signal: undefined, onProgress: undefined });
