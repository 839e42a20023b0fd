// Calls its own HTTP server, and exits with 0 if that answers.
const assert = require("node:assert/strict");
const { createServer } = require("node:http");

const server = createServer((_request, response) => response.end("hello"));
server.listen(0, "127.0.0.1", async () => {
  const response = await fetch(`http://127.0.0.1:${server.address().port}/`);
  assert.equal(await response.text(), "hello");
  process.exit(0);
});
