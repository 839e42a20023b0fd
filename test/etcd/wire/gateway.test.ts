import { once } from "node:events";
import { connect } from "node:http2";
import { connect as connectTcp } from "node:net";
import { text } from "node:stream/consumers";

import { describe, expect, test } from "vitest";

import { etcdError } from "../../../etcd/errors.js";
import { unimplemented } from "../../../etcd/wire/methods.js";
import { header, serve, type Served } from "./stubs.js";

const OK = { status: 200, text: '{"header":{"revision":"5"}}' };

describe("the JSON gateway", () => {
  test("serves /version and /health without authentication", async () => {
    let isHealthy = true;
    const identify = (): never => {
      throw etcdError("userEmpty");
    };
    let failure: string | null = null;
    const checks = { livez: { serializable_read: () => failure }, readyz: {} };
    const etcd = (await serve({ identify, checks, health: async () => isHealthy })).client();
    expect((await etcd.http("/version")).text).toBe('{"etcdserver":"3.6.9","etcdcluster":"3.6.0","storage":"3.6.0"}');
    expect(await etcd.http("/health")).toMatchObject({ status: 200, text: '{"health":"true"}' });
    isHealthy = false;
    expect(await etcd.http("/health")).toMatchObject({ status: 503, text: '{"health":"false"}' });
    expect(await etcd.http("/health?serializable=false")).toMatchObject({ status: 503 });
    const liveness = "/health?exclude=NOSPACE&serializable=true";
    expect(await etcd.http(liveness)).toMatchObject({ status: 200, text: '{"health":"true"}' });
    failure = "the store has stopped";
    expect(await etcd.http(liveness)).toMatchObject({ status: 503, text: '{"health":"false"}' });
  });

  test("serves the deprecated paths, an empty body and the content type of curl -d", async () => {
    const etcd = (await serve({ leaseRevoke: async () => ({ header }) })).client();
    const form = { "content-type": "application/x-www-form-urlencoded" };
    expect(await etcd.http("/v3beta/kv/lease/revoke", '{"ID":1}', form)).toMatchObject(OK);
    expect(await etcd.http("/v3/kv/lease/revoke", "")).toMatchObject(OK);
    expect(await etcd.http("/v3/kv/put")).toMatchObject({ status: 405, headers: { allow: "POST" } });
    expect(await etcd.http("/v2/keys")).toMatchObject({ status: 404 });
  });

  test("spells errors as etcd does", async () => {
    const fail = (): never => {
      throw etcdError("leaseNotFound");
    };
    const etcd = (await serve({ put: fail, watch: fail })).client();
    const message = "etcdserver: requested lease not found";
    const unary = JSON.stringify({ error: message, message, code: 5 });
    expect(await etcd.http("/v3/kv/put", "{}")).toMatchObject({ status: 404, text: unary });
    const error = { code: 5, grpc_code: 5, http_code: 404, message, http_status: "Not Found" };
    expect(await etcd.http("/v3/watch", "{}")).toMatchObject({ status: 404, text: `${JSON.stringify({ error })}\n` });
    expect(await etcd.http("/v3/cluster/member/add", "{}")).toMatchObject({ status: 501 });
    expect(await etcd.http("/v3/kv/put", "{}", { "grpc-timeout": "soon" })).toMatchObject({ status: 400 });
  });

  test("refuses cross-site requests and DNS rebinding", async () => {
    const { client, calls } = await serve({}, { names: ["DB.example"] });
    const put = (headers: Record<string, string>) => client().http("/v3/kv/put", "{}", headers);
    for (const origin of ["http://site.example", "null"]) expect((await put({ origin })).status).toBe(403);
    expect((await put({ host: "site.example:2379" })).status).toBe(403);
    expect(calls).toEqual([]);
    for (const host of ["db.EXAMPLE:2379", "localhost", "[::1]:1"]) expect(await put({ host })).toMatchObject(OK);
  });

  test("logs once that Node has refused a client's :authority, and nothing for other clients", async () => {
    const { port, logged, advance } = await serve();
    const open = () => connect(`http://127.0.0.1:${port}`).on("error", () => {});
    const good = open();
    const idle = open();
    const old = open();
    await text(good.request({ ":path": "/version" }));
    await advance(1);
    expect(logged).toEqual([]);
    // With nghttp2 1.68, the first refusal closes the connection. Other versions take a second request.
    for (let i = 0; i < 2 && !old.destroyed; i++) {
      await once(old.request({ ":authority": `#initially=[127.0.0.1:${port}]` }), "error");
      await advance(1);
    }
    expect(logged).toEqual([expect.stringMatching(/perhaps.*:authority.*upgrade it/)]);
    for (const session of [good, idle, old]) session.destroy();
  });

  test("also works over HTTP/2, beside gRPC", async () => {
    const session = connect(`http://127.0.0.1:${(await serve()).port}`).on("error", () => {});
    expect(await text(session.request({ ":method": "POST", ":path": "/v3/kv/put" }).end("{}"))).toBe(OK.text);
    const grpc = { ":method": "POST", "content-type": "application/grpc" };
    const unknown = session.request({ ...grpc, ":path": "/etcdserverpb.KV/RangeStream" }).resume();
    expect(await once(unknown, "response")).toMatchObject({ 0: { "grpc-status": "12" } });
    // The server closes the stream, although the client has not ended its request.
    await once(unknown, "close");
    const empty = session.request({ ...grpc, ":path": "/etcdserverpb.KV/Put" }).end();
    expect(await once(empty, "response")).toMatchObject({ 0: { "grpc-status": "13" } });
    session.destroy();
  });
});

describe("a JSON stream", () => {
  const WATCH = "POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{}";
  const VERSION = "GET /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
  const messageOf = (watchId: number, eventCount: number) => ({
    watchId,
    events: Array.from({ length: eventCount }, () => ({ kv: { key: "k", value: "v".repeat(1000) } })),
  });

  /** Sends raw requests, and lets `answer` write the stream. Resolves to all that follows the first headers. */
  async function bodyOf(requests: string, answer: (out: Served["out"]) => void | Promise<void>): Promise<string> {
    const { port, served } = await serve();
    const socket = connectTcp(port, "127.0.0.1");
    socket.write(requests);
    const reading = text(socket);
    await answer((await served()).out);
    const response = await reading;
    return response.slice(response.indexOf("\r\n\r\n") + 4);
  }

  /** Parses each chunk alone, as etcd3gw does. `rest` is what follows the last chunk. */
  function parseChunks(body: string) {
    const messages = [];
    for (let at = 0; ;) {
      const start = body.indexOf("\r\n", at) + 2;
      const end = start + parseInt(body.slice(at, start), 16);
      expect(body.slice(end, end + 2)).toBe("\r\n");
      at = end + 2;
      if (end === start) return { messages, rest: body.slice(at) };
      messages.push(JSON.parse(body.slice(start, end)));
    }
  }

  test("has one HTTP chunk for each message, however they are batched or sliced", async () => {
    // The small messages share writes, and the large one takes several slices.
    const eventCounts = [1, 2, 1, 600, ...new Array(40).fill(1)];
    const body = await bodyOf(WATCH + VERSION, async (out) => {
      for (const [i, count] of eventCounts.entries()) {
        out.send(messageOf(i + 1, count));
        if (i === 2) await new Promise(process.nextTick);
      }
      out.end();
    });
    const { messages, rest } = parseChunks(body);
    expect(messages.map(({ result }) => result.events.length)).toEqual(eventCounts);
    expect(rest).toMatch(/^HTTP\/1.1 200 .*etcdserver/s);
  });

  test("ends with an error in a chunk of its own", async () => {
    const body = await bodyOf(WATCH + VERSION, (out) => {
      out.send(messageOf(1, 1));
      out.end(etcdError("stopped"));
    });
    expect(parseChunks(body).messages).toMatchObject([{ result: {} }, { error: { code: 14, grpc_code: 14 } }]);
  });

  test("has no chunks over HTTP/1.0", async () => {
    const body = await bodyOf(WATCH.replace("1.1", "1.0"), (out) => {
      out.send({ watchId: 1 });
      out.end();
    });
    expect(body).toBe('{"result":{"watch_id":"1"}}\n');
  });
});

test.each([
  ["Cluster/MemberAdd", "cluster/member/add", "member add"],
  ["Cluster/MemberRemove", "cluster/member/remove", "member remove"],
  ["Auth/AuthEnable", "auth/enable", "user add"],
  ["Auth/RoleGrantPermission", "auth/role/grant", "user add"],
  ["Auth/UserList", "auth/user/list", "user list"],
  ["Auth/UserDelete", "auth/user/delete", "user remove"],
])("%s names the command that replaces it", (grpc, json, command) => {
  for (const path of [`/etcdserverpb.${grpc}`, `/v3/${json}`]) {
    expect(unimplemented(path).message).toMatch(new RegExp(`\`kvraft ${command}[ \`]`));
  }
});
