/* Serves the application from build/web with the API of a running Tidemark, for work on the application.
 * Usage: node serve.mjs [PORT] [http://localhost:9009]. After a change, run ./build.sh ../build/web and reload the page. */
import { readFile } from "node:fs/promises";
import { createServer, request } from "node:http";

const port = Number(process.argv[2] ?? 9010);
const api = new URL(process.argv[3] ?? "http://localhost:9009");
const site = new URL("../build/web/site/", import.meta.url);
/* That of the server, in tidemark/src/http_routes.c. */
const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'";
const TYPES = { html: "text/html", js: "text/javascript", css: "text/css", svg: "image/svg+xml" };

createServer(async (asked, answer) => {
  const path = new URL(asked.url, api).pathname;
  const file = path === "/" ? "index.html" : path.slice(1);
  if (/^(index\.html|icon\.svg|assets\/[\w.-]+)$/.test(file)) {
    const bytes = await readFile(new URL(file, site)).catch(() => null);
    answer.writeHead(bytes ? 200 : 404, {
      "Content-Type": TYPES[file.split(".").pop()],
      "Content-Security-Policy": POLICY,
    });
    answer.end(bytes);
    return;
  }
  const headers = { ...asked.headers, host: api.host };
  delete headers.origin;
  const passed = request(new URL(asked.url, api), { method: asked.method, headers }, (reply) => {
    answer.writeHead(reply.statusCode, reply.headers);
    reply.pipe(answer);
  });
  answer.on("close", () => passed.destroy());
  passed.on("error", () => answer.writeHead(502).end());
  asked.pipe(passed);
}).listen(port, "localhost", () => console.log(`http://localhost:${port}/`));
