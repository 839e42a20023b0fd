// Subclasses written for 0.1.0 may define members with names that the package has taken since.
import { expect, test } from "vitest";

import { KvStore, OpKind } from "../../kvraft/index.js";
import { Client } from "../../service/index.js";
import { clerkStory } from "../harness/sim/clerk-story.js";
import { withNodes } from "../harness/sim/node-story.js";

test("a subclass of Client may have its own query, track and pool", () =>
  clerkStory(1, { size: 1 }, async ({ clerk, runtime, tap }) => {
    class Reader extends Client {
      pool = [];
      query = () => this.whole(() => this.ask("k"));
      track = () => Promise.reject(new Error("not to be called"));
    }
    await clerk.put("k", "v");
    expect(await new Reader({ name: "KVServer", servers: tap.ends, runtime }).query()).toEqual(["v", 1]);
  }));

test("an override of KvStore.isTimeless counts", () => {
  class Eager extends KvStore {
    isTimeless(query) {
      return query === "k" || super.isTimeless(query);
    }
  }
  expect(["k", "other"].map((key) => new Eager().isHistorical(key))).toEqual([true, false]);
});

test("an override of KvStore.restore can read a large snapshot from another node synchronously", { tags: "slow" }, () =>
  withNodes(async (net) => {
    class Copying extends KvStore {
      restore(chunks) {
        return super.restore([...chunks]);
      }
    }
    const start = (id: number) => net.start(id, { stateMachines: { own: new Copying() }, logMemoryBytes: 10_000 });
    await Promise.all([1, 2, 3].map(start));
    await net.leader("own");
    net.crash(3);
    // The snapshot must be larger than one read from its file.
    for (const key of "abc") {
      await net
        .node(1)
        .rsm("own")
        .submit([OpKind.put, key, new Uint8Array(1 << 20)]);
    }
    for (const id of [1, 2]) {
      await net.node(id).snapshot("own");
      await net.until(() => !net.node(id).status().groups["own"]!.disk!.isSavingSnapshot);
      net.crash(id);
      await start(id);
    }
    await start(3);
    await net.until(() => net.failures.length > 0 || net.node(3).status().groups["own"]!.appliedIndex > 3);
    expect(net.failures).toEqual([]);
  }),
);
