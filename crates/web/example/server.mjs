// A static file server for development and tests.
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import http from "node:http";
import https from "node:https";
import { extname, join, normalize } from "node:path";

/** @type {Record<string, string>} */
const CONTENT_TYPES = {
  ".css": "text/css",
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript",
  ".mjs": "text/javascript",
  ".wasm": "application/wasm",
};

/**
 * Serves directories on loopback.
 * @param {Record<string, string>} mounts Directories by URL prefix. The first matching prefix is used.
 * @param {{ port?: number, tls?: https.ServerOptions, post?: (url: URL) => Promise<string> }} [options] `post` answers
 * the POST requests of the served pages.
 */
export async function serve(mounts, { port = 0, tls, post } = {}) {
  /** @type {(request: http.IncomingMessage, response: http.ServerResponse) => Promise<void>} */
  const respond = async (request, response) => {
    try {
      const url = new URL(request.url ?? "", "http://localhost");
      if (post && request.method === "POST" && request.headers.origin === `http://localhost:${bound}`) {
        const text = await post(url);
        return void response.writeHead(200, { "content-type": "text/plain" }).end(text);
      }
      let path = normalize(decodeURIComponent(url.pathname));
      if (path.endsWith("/")) path += "index.html";
      const mount = Object.entries(mounts).find(([prefix]) => path.startsWith(prefix));
      const type = CONTENT_TYPES[extname(path)];
      if (!mount || !type) throw new Error("not served");
      const body = await readFile(join(mount[1], path.slice(mount[0].length)));
      response.writeHead(200, { "content-type": type, "content-length": body.length }).end(body);
    } catch {
      response.writeHead(404, { "content-type": "text/plain" }).end("not found\n");
    }
  };
  const server = tls ? https.createServer(tls, respond) : http.createServer(respond);
  await once(server.listen(port, "127.0.0.1"), "listening");
  const bound = /** @type {import("node:net").AddressInfo} */ (server.address()).port;
  return {
    port: bound,
    url: `${tls ? "https" : "http"}://localhost:${bound}/`,
    close() {
      server.close();
      server.closeAllConnections();
    },
  };
}
