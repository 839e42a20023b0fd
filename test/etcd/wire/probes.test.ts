import { describe, expect, test } from "vitest";

import { ServingStatus } from "../../../etcd/messages.js";
import { probeService } from "../../../etcd/probes.js";
import { EtcdClient } from "../../harness/process/etcd-client.js";
import { EtcdNodes } from "../../harness/process/etcd-nodes.js";
import { callOf, etcdStory } from "../../harness/sim/etcd-story.js";
import { closed, SECRET } from "../../security/etcd-scene.js";

describe("the probes of the etcd port", () => {
  test("need no login, and tell a live node from a ready one", { tags: "slow" }, async () => {
    const cluster = await EtcdNodes.prepare(2, { secret: SECRET });
    await cluster.start(1);
    const etcd = closed(new EtcdClient({ port: cluster.port(1) }));
    expect(await etcd.http("/livez")).toMatchObject({ status: 200, text: "ok\n" });
    expect(await etcd.http("/livez?verbose")).toMatchObject({ text: "[+]serializable_read ok\nok\n" });
    const failure = expect.stringMatching(/^\[\+\]data_corruption ok$.*^\[-\]linearizable_read failed: /ms);
    expect(await etcd.http("/readyz")).toMatchObject({ status: 503, text: failure });
    expect(await etcd.http("/readyz?exclude=linearizable_read&exclude=non_learner&verbose")).toMatchObject({
      status: 200,
      text: "[+]data_corruption ok\n[+]serializable_read ok\nok\n",
    });
    expect(await etcd.http("/readyz/non_learner")).toMatchObject({ status: 200 });
    expect(await etcd.http("/readyz/constructor")).toMatchObject({ status: 404 });
    expect(await etcd.http("/readyz", "{}")).toMatchObject({ status: 405 });
    expect(await etcd.call("healthCheck")).toEqual({ status: ServingStatus.serving });
    await expect(etcd.call("healthCheck", { service: "other" })).rejects.toMatchObject({ status: 5 });
    const watch = etcd.stream("healthWatch");
    watch.send({ service: "other" });
    expect(await watch.next()).toEqual({ status: ServingStatus.serviceUnknown });

    await cluster.start(2);
    await expect.poll(async () => (await etcd.http("/readyz")).text, { timeout: 20_000 }).toBe("ok\n");
  });

  test(
    "report a store that has stopped, once to each watch",
    etcdStory(async ({ replica, runtime }) => {
      const probes = probeService(replica(0), { id: 0, members: async () => [] }, async () => true);
      const statuses: number[] = [];
      const watch = probes.healthWatch({ send: ({ status }) => statuses.push(status) > 0 }, callOf());
      watch.onRequest({ service: "" });
      await runtime.clock.sleep(3000);
      replica(0).server.kill();
      await runtime.clock.sleep(3000);
      watch.onClose();
      expect(statuses).toEqual([ServingStatus.serving, ServingStatus.notServing]);
      expect(probes.checks.livez.serializable_read()).toMatch(/has stopped/);
    }),
  );
});
