import { once } from "node:events";
import { connect } from "node:http2";
import { text } from "node:stream/consumers";

import { describe, expect, test } from "vitest";

import { etcdError } from "../../../etcd/errors.js";
import { unimplemented } from "../../../etcd/wire/methods.js";
import { header, serve } from "./stubs.js";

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
    const error = { grpc_code: 5, http_code: 404, message, http_status: "Not Found" };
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
