// @module-tag slow

import { connect } from "node:net";
import { networkInterfaces } from "node:os";
import { text } from "node:stream/consumers";

import { describe, expect, test } from "vitest";

import type { KvNode } from "../../server/index.js";
import { TestNodes } from "../harness/process/nodes.js";

/** Some containers have no IPv6. */
const LOOPBACK = ["127.0.0.1", "::1"].filter((host) =>
  Object.values(networkInterfaces()).some((addresses) => addresses!.some(({ address }) => address === host)),
);
const PATHS = ["/", "/cluster", "/members", "/healthz", "/readyz", "/status", "/metrics"];

async function start(httpHost: string): Promise<KvNode> {
  const nodes = await TestNodes.prepare(1, { httpHost, httpPort: 0 });
  const node = await nodes.start(1);
  await nodes.leader();
  return node;
}

/** Sends these lines and returns the response's status. `fetch` does not allow a different Host header. */
async function answerTo(node: KvNode, ...lines: string[]): Promise<number> {
  const { host, port } = node.httpAddress!;
  const socket = connect(port, host);
  socket.write([...lines, "Connection: close", "", ""].join("\r\n"));
  const answer = await text(socket);
  return Number(/^HTTP\/1\.1 (\d+)/.exec(answer)?.[1]);
}

describe("a web page of another site cannot read a node's status", () => {
  test.each(LOOPBACK)("on %s", async (host) => {
    const node = await start(host);
    for (const path of PATHS) {
      for (const foreign of [
        "evil.example",
        "evil.example:80",
        "127.0.0.1.evil.example",
        "localhost.evil.example",
        "",
      ]) {
        expect(await answerTo(node, `GET ${path} HTTP/1.1`, `Host: ${foreign}`), `${foreign}${path}`).toBe(403);
      }
      for (const own of ["localhost:1", "LOCALHOST", "127.0.0.1:8001", "[::1]:8001", "[::1]"]) {
        expect(await answerTo(node, `GET ${path} HTTP/1.1`, `Host: ${own}`), `${own}${path}`).toBe(200);
      }
    }
  });

  test("not with its own address in the request, or with none", async () => {
    const node = await start("127.0.0.1");
    for (const path of PATHS) {
      // As to a proxy: the name before the path is the one that counts, and we are no proxy.
      expect(await answerTo(node, `GET http://evil.example${path} HTTP/1.1`, "Host: 127.0.0.1")).toBe(404);
      expect(await answerTo(node, `GET http://127.0.0.1${path} HTTP/1.1`, "Host: evil.example")).toBe(403);
      expect(await answerTo(node, `GET ${path} HTTP/1.1`)).toBe(400);
    }
    // Simple probes speak an old HTTP that has no hosts. No browser does.
    expect(await answerTo(node, "GET /healthz HTTP/1.0")).toBe(200);
  });
});
