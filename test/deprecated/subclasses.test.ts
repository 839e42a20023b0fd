// Subclasses written for 0.1.0 may define members with names that the package has taken since.
import { expect, test } from "vitest";

import { KvStore } from "../../kvraft/index.js";
import { Client } from "../../service/index.js";
import { clerkStory } from "../harness/sim/clerk-story.js";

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
