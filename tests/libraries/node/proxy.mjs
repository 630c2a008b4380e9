// A TCP proxy for the pages of these tests. It counts connections and round trips.

import { once } from "node:events";
import net from "node:net";

/** Only the page's own sockets keep the process alive, so a page that exits has left none of them waiting. */
export async function proxyTo(target) {
  const proxy = { clients: [], roundTrips: 0 };
  const server = net.createServer({ noDelay: true }, (near) => {
    const far = net.connect({ port: Number(target.split(":").pop()), host: "127.0.0.1", noDelay: true });
    let awaitsReply = false;
    proxy.clients.push(near);
    near.on("data", () => (awaitsReply = true));
    far.on("data", () => {
      if (awaitsReply) proxy.roundTrips++;
      awaitsReply = false;
    });
    for (const socket of [near, far]) socket.unref().on("error", () => {});
    near.pipe(far).pipe(near);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  proxy.address = target.replace(/\d+$/, server.address().port);
  return proxy;
}
