// @module-tag slow
// examples/minimal/ solves labs 2 and 3.
import { expect, onTestFinished, test, vi } from "vitest";

import * as kv from "../../../examples/minimal/kv.js";
import { makeRaft } from "../../../examples/minimal/raft.js";
import { Network, Persister, Server } from "../../../index.js";
import { behindFacades } from "../../../tools/labs/student/facades.js";
import { subjectOf } from "../../../tools/labs/student/subject.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { APPENDS } from "../../../tools/labs/suites/kv-workloads.js";
import { readText } from "../../harness/documents.js";
import { byDepth } from "../../harness/runner/depth.js";
import { forSeeds } from "../../harness/sim/seeds.js";
import { firstFailure } from "./explained.js";
import { studentOf } from "./student-variants.js";

test.each(["2A", "2B", "2C", "2D"] as const)("the minimal Raft passes %s", async (part) => {
  expect(await firstFailure(SUITES[part].tests, studentOf(makeRaft))).toBeNull();
});

test.each(["3A", "3B"] as const)("the minimal store passes %s", async (part) => {
  // This Raft saves its whole log for each entry, so a test's cost grows with the square of its length.
  const roundMs = byDepth(1500, APPENDS.roundMs);
  const rounds = vi.spyOn(APPENDS, "roundMs", "get").mockReturnValue(roundMs);
  onTestFinished(() => rounds.mockRestore());
  expect(await firstFailure(SUITES[part].tests, subjectOf(behindFacades(kv), "kv.ts", part))).toBeNull();
});

test.each([1, 2, 3])("a minimal store of %i applies overlapping calls in order, on a lossy network", (size) =>
  forSeeds(10, async (runtime) => {
    const network = new Network(runtime);
    const ids = [...Array(size).keys()];
    const endsOf = (from) => ids.map((to) => network.makeEnd(`${from} to ${to}`, `S${to}`));
    for (const me of ids) {
      const server = kv.startKVServer({
        servers: endsOf(me),
        me,
        persister: new Persister(),
        maxRaftState: 200,
        runtime,
      });
      network.addServer(`S${me}`, new Server(server.service, server.raft.service));
    }
    network.reliable(false);
    const clerk = kv.makeClerk(endsOf("clerk"), { runtime });
    const appends = ["a", "b", "c", "d", "e"].map((letter) => clerk.append("k", letter));
    expect(await clerk.get("k")).toBe("abcde");
    await Promise.all(appends);
  }),
);

test("both files together have at most 500 lines", () => {
  const text = readText("examples/minimal/raft.ts") + readText("examples/minimal/kv.ts");
  expect(text.match(/\n/g)!.length).toBeLessThanOrEqual(500);
});
