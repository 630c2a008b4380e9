// Sends requests in one Hit and prints the replies: command.mjs ADDRESSES REQUEST...
// For TLS, set ZHIT_CERTIFICATE and ZHIT_CA.

import { Hit } from "../../../libraries/node/zhit.mjs";

const [addresses, ...requests] = process.argv.slice(2);
const { ZHIT_CERTIFICATE: certificate, ZHIT_CA: ca } = process.env;
await Hit.with(addresses, { certificate, ca }, async (hit) => {
  for (const request of requests) console.log(String(await hit.ask(request)));
});
