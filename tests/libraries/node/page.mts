// libraries/node/check compiles this page with the types of the package.

import fs from "node:fs";
import { Hit, type HitOptions, Lost } from "zhit";

const options: HitOptions = { label: "/orders", wait: 2000, ttl: "10m" };
try {
  await using hit = new Hit("page.sock", options);
  const reply: Buffer = await hit.ask("a", { signal: AbortSignal.timeout(1), onProgress: ({ done }) => done + 1 });
  for await (const piece of hit.stream(fs.createReadStream("large.csv"))) piece.equals(reply);
  // @ts-expect-error A number is no request.
  await hit.ask(1);
} catch (error) {
  if (error instanceof Lost) console.log(error.code + error.answered + error.mayHaveRun, error.reason.trim());
}
const length: number = await Hit.with("page.sock", {}, async (hit) => (await hit.ask("a")).length);
// @ts-expect-error There is no such option.
new Hit("page.sock", { lable: length });
