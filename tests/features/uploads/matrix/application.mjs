// The application for Node. See ../test_web_servers.py for its routes.
import http from "node:http";
import { Busy, Failed, Hit, Instance, Lost, Raised } from "../../../../libraries/node/zhit.mjs";

let running = 0;

/** @param {unknown} error */
function statusOf(error) {
  if (error instanceof Raised) return 422;
  if (error instanceof Busy) return 503;
  if (error instanceof Lost) return 502;
  return error instanceof Failed && error.code === 124 ? 504 : 500;
}

/** @type {http.RequestListener} */
async function serve(request, response) {
  const method = request.url.slice(1);
  if (method === "running") {
    response.end(String(running));
    return;
  }
  running++;
  const { address, label, wait, timeout } = request.headers;
  const hit = new Hit(address, { label, wait, timeout });
  try {
    const files = await Instance.connect(hit);
    if (request.method === "POST") {
      response.end(await files.call(method, [request]));
    } else {
      await files.call(method, [], {}, { into: response });
      response.end();
    }
  } catch (error) {
    if (response.headersSent) response.destroy();
    else response.writeHead(statusOf(error)).end();
  }
  await hit.close();
  if (!request.socket) console.error(`the request of ${label} has lost its socket, which an access log would read`);
  running--;
}

// Only the test decides when a visitor leaves.
http.createServer({ keepAliveTimeout: 0 }, serve).listen(Number(process.argv[2]), "127.0.0.1");
