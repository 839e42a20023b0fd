import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../server/config/settings.js";
import type { GroupWatcher } from "../../server/index.js";
import { withNodes } from "../harness/sim/node-story.js";
import { DENIED, withUser } from "./restarts.shared.js";

describe("a node never authorizes a caller against an outdated list of users", () => {
  test("on a connection that is open already, when the group of users has stopped on the leader of the store", () =>
    withNodes(async (cluster) => {
      const stoppers = new Map<number, () => void>();
      const watchOn = (id: number) => (group: string) =>
        group !== "users"
          ? undefined
          : {
              storage: <S>(inner: S) => inner,
              state: <S>(inner: S) => inner,
              engine: ((make) => (options) => {
                const log = make(options);
                stoppers.set(id, () => log.kill());
                return log;
              }) satisfies GroupWatcher["engine"],
            };
      await Promise.all(cluster.ids.map((id) => cluster.start(id, { watch: watchOn(id) })));
      const owner = cluster.connect();
      const { clerk } = cluster.connect({ secret: (await owner.users.set("web", { read: [""] }))! });
      expect(await clerk.get("k")).toBe("");
      const stale = (await cluster.leader()).id;
      stoppers.get(stale)!();
      const other = cluster.running.find(({ id }) => id !== stale)!;
      await other.changeUsers([1, "web", "client", [], [], (await other.users())[1]!.verifier]);
      await expect(clerk.get("k", { timeoutMs: 3000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      await cluster.node(stale).transferLeadership("kv", other.id);
      await expect(clerk.get("k")).rejects.toMatchObject(DENIED);
    }));
});

describe("a waiting watch delivers nothing after its permission has ended", () => {
  // In cluster version 1 a watch is a long poll of its own. In version 2 it uses a stream.
  const cases = ENGINE_NAMES.flatMap((engine) => [1, 2].map((version) => [engine, version] as const));
  test.each(cases)("%s, cluster version %i", (engine, maxClusterVersion) =>
    withNodes(
      async (cluster) => {
        const { owner, secret } = await withUser(cluster);
        const watch = cluster.connect({ secret }).clerk.watch("payroll/")[Symbol.asyncIterator]();
        const next = watch.next().catch((error: unknown) => error);
        await cluster.runtime.clock.sleep(500);
        await owner.users.set("web", { read: ["app/"] });
        await owner.clerk.put("payroll/boss", "newer secret");
        expect(await next).toMatchObject(DENIED);
      },
      { settings: { engine, maxClusterVersion } },
    ),
  );
});
