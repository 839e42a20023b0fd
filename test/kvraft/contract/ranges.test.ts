// @module-tag slow
// test/properties/ranges.test.ts checks which keys the bounds select.

import { expect } from "vitest";

import { onEveryClerk } from "./clerks.js";

onEveryClerk(
  "each kind of call warns once of a bound without the prefix",
  async ({ kv }) => {
    for (const from of ["t/2026", "2026", "2027"]) {
      await kv.list("t/", { from });
      for await (const entry of kv.scan("t/", { from })) expect.fail(entry.key);
      await kv.transaction((tx) => tx.list("t/", { from }));
      await kv.deleteRange("t/", { from });
      await kv.compare([], [["deleteRange", "t/", { from }]]);
    }
    await expect(kv.list("t/", { limit: "3" })).rejects.toThrow('not "3"');
  },
  ["list", "scan", "tx.list", "deleteRange", "step of compare"].map(
    (call) => `${call}: from "2026" lacks the prefix "t/"`,
  ),
);

onEveryClerk(
  "each kind of read warns if reverse makes its range empty",
  async ({ kv }) => {
    await kv.put("t/2", "");
    for (const bounds of [{ from: "t/3", before: "t/1" }, { from: "t/2", before: "t/2" }, { before: "t/1" }]) {
      await kv.list("t/", { ...bounds, reverse: true });
    }
    await kv.list("t/", { from: "t/0", before: "t/3" });
    for (const before of ["t/3", "t/4"]) {
      const options = { from: "t/1", before, reverse: true };
      expect((await kv.list("t/", options)).entries).toEqual([]);
      for await (const entry of kv.scan("t/", { after: "t/1", before, reverse: true })) expect.fail(entry.key);
      await kv.transaction((tx) => tx.list("t/", options));
    }
  },
  ["list with reverse: from", "scan with reverse: after", "tx.list with reverse: from"].map(
    (start) => `${start} "t/1" is less than before "t/3"`,
  ),
);

onEveryClerk("a reverse tx.list conflicts only with changes in the part that it has read", async ({ kv }) => {
  await Promise.all([2, 4, 6, 8].map((i) => kv.put(`t/log/${i}`, "")));
  const inserts = ["t/log/9", "t/log/1"];
  const newest = [];
  await kv.transaction(async (tx) => {
    const { entries } = await tx.list("t/log/", { reverse: true, limit: 1 });
    newest.push(entries[0].key);
    await kv.put(inserts.shift(), "");
    tx.put("t/newest", entries[0].key);
  });
  expect(newest).toEqual(["t/log/8", "t/log/9"]);
});
