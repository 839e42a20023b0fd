// @module-tag slow

import { expect, onTestFinished, test, vi } from "vitest";

import { Connection } from "../../etcd/wire/connection.js";
import { EtcdClient } from "../harness/process/etcd-client.js";
import { EtcdNodes } from "../harness/process/etcd-nodes.js";
import { closed, scene, SECRET } from "./etcd-scene.js";

test("beyond loopback, the etcd port's metrics need a login or exposeMetrics", async () => {
  const { client, web } = await scene();
  const stranger = client();
  const { text } = await stranger.http("/metrics");
  expect(text).toMatch(/^etcd_server_has_leader 1$/m);
  expect(text).toMatch(/^grpc_server_handled_total\{grpc_method="Authenticate",grpc_code="OK"\} 2$/m);
  const loopback = vi.spyOn(Connection.prototype, "isLoopback", "get").mockReturnValue(false);
  onTestFinished(() => loopback.mockRestore());
  const statusWith = async (headers: object) => (await stranger.http("/metrics", undefined, headers)).status;
  expect(await statusWith({})).toBe(400);
  expect(await statusWith({ authorization: "Bearer wrong" })).toBe(401);
  for (const authorization of [web.token, `Bearer ${web.token}`]) expect(await statusWith({ authorization })).toBe(200);

  const exposed = await EtcdNodes.start(1, { secret: SECRET, exposeMetrics: true });
  expect(await closed(new EtcdClient({ port: exposed.port(1) })).http("/metrics")).toMatchObject({ status: 200 });
});
