// @module-tag quick

import { expect, test } from "vitest";

import type { MemberList } from "../../../../consensus/index.js";
import { limitsOfNode } from "../../../../server/backup/etcd-contents.js";
import { sharedLimits } from "../../../../server/node/memory/default-limits.js";

const GIB = 2 ** 30;

test("a small minority does not set the limit if the runtimes know their memory, but not their heap", () => {
  const reports = [8, 1, 4].map((size, id) => ({ id, incarnation: "a", heapBytes: Infinity, memoryBytes: size * GIB }));
  const members = reports.map(({ id, incarnation }) => ({ id, incarnation, isVoter: true }));
  const { stateBytes } = sharedLimits({
    leader: reports[0]!,
    heard: reports,
    logged: undefined,
    lists: [{ members } as unknown as MemberList],
    store: { bytes: 0, heapBytes: 0 },
    limitsOn: (node) => limitsOfNode(undefined, node),
  });
  expect(stateBytes).toBe(limitsOfNode(4 * GIB, {}).stateBytes);
});
