import { Instance } from "./zhit.mjs";

const total = await Instance.connect(process.argv[2]);
console.log(String(await total.call("add", [20])));
console.log(String(await total.call("add", [22])));
await total.close();
