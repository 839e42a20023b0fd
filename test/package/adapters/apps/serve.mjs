import { createServer } from "node:http";

/** Serves GET requests with a handler in the style of `fetch`, and reports the port to the parent process. */
export function serve(handle) {
  const server = createServer(async ({ url, headers }, reply) => {
    const response = await handle(new Request(`http://127.0.0.1${url}`, { headers }));
    reply.writeHead(response.status, [...response.headers].flat()).end(await response.text());
  });
  server.listen(0, "127.0.0.1", () => process.send(server.address().port));
}
