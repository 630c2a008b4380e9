"""The client names the server in its handshake (SNI), but only with a valid DNS name."""
# needs: node

from support import LIBRARIES, Site, equal

NAMES = {
    "pages.shop.test": "pages.shop.test",
    "pages.shop.test.": "pages.shop.test",
    "shop_pages_1": "shop_pages_1",
    "127.0.0.1": "none",
    "127.1": "none",
    "pages-.test": "none",
    "x" * 64 + ".test": "none",
}

# Resolves every name to a router on this machine, which refuses each handshake.
PAGE = """
import dns from "node:dns";
import { once } from "node:events";
import tls from "node:tls";

const [library, ...hosts] = process.argv.slice(2);
const { Hit } = await import(library);
const lookup = dns.lookup;
dns.lookup = (_, options, done) => lookup("127.0.0.1", options, done);
let seen;
const router = tls.createServer({
  SNICallback(name, done) {
    seen = name;
    done(new Error("no route"));
  },
});
await once(router.listen(0, "127.0.0.1"), "listening");
for (const host of hosts) {
  seen = "none";
  const refused = once(router, "tlsClientError");
  await Hit.with(`tls://${host}:${router.address().port}`, {}, (hit) => hit.ask("x")).catch(() => {});
  await refused;
  console.log(seen);
}
router.close();
"""

with Site() as site:
    seen = site.run("node", site.write("page.mjs", PAGE), LIBRARIES / "node/zhit.mjs", *NAMES)
    equal(seen.split(), list(NAMES.values()))
