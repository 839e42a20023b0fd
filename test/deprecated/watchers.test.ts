import { expect, test } from "vitest";

import { KvStore } from "../../kvraft/index.js";

test("watchers.tell answers the polls of the changed keys, and no others", async () => {
  const { watchers } = new KvStore();
  const poll = watchers.wait("a/", 1);
  void watchers.wait("b/", 1);
  void watchers.wait("a/", 2);
  const item = { key: "a/put", value: "v", bytes: 1, version: 1, created: 1, modified: 1, lease: 0 };
  const changes = [
    { key: "a/brief", before: { ...item, key: "a/brief" } },
    { key: "a/brief", before: null },
    { key: "a/deleted", before: { ...item, key: "a/deleted" } },
    { key: "a/put", before: null },
  ].map((change) => ({ ...change, revision: 1, bytes: 0 }));
  watchers.tell(changes, 2, (key) => (key === item.key ? item : undefined));
  expect(await poll).toEqual([2, [[1, ["a/put", "v", 1, 1, 1], ["a/deleted"]]]]);
  expect(watchers.size).toBe(2);
});
