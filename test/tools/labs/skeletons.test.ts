// @module-tag slow

// A test that passes on a bare skeleton would earn points for no work.

import { expect, test } from "vitest";

import { makeConfigClerk, makeKVSrvClerk, startConfigServer, startKVSrv } from "../../../tools/labs/index.js";
import { runTest } from "../../../tools/labs/run.js";
import { NEEDS, subjectOf } from "../../../tools/labs/student/subject.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { SEED } from "../../harness/runner/depth.js";

/**
 * The shipped solutions that a file passes on from an earlier lab. With them, only the lab's own skeleton can fail a
 * test.
 */
const EARLIER: Record<string, object> = {
  "lock.ts": { startKVSrv, makeKVSrvClerk },
  "shardkv.ts": { startKVSrv },
  "shardsrv.ts": { startConfigServer, makeConfigClerk },
};

test.each(Object.values(SUITES))(
  "every test of $part calls the skeleton, which does not pass",
  async ({ part, tests }) => {
    const { file, exports } = NEEDS[part];
    const skeleton = await import(`../../../tools/labs/project/${file.replace(".ts", "")}.ts`);
    let calls = 0;
    const counted = exports.map((name) => [name, (...args: unknown[]) => (calls++, skeleton[name](...args))]);
    const subject = subjectOf({ ...Object.fromEntries(counted), ...EARLIER[file] }, file, part);
    for (const labTest of tests) {
      calls = 0;
      const isPassed = await runTest(labTest, subject, { seed: SEED, time: "virtual" }).then(
        ({ skipped }) => skipped === undefined,
        () => false,
      );
      expect({ title: labTest.title, isCalled: calls > 0, isPassed }).toEqual({
        title: labTest.title,
        isCalled: true,
        isPassed: false,
      });
    }
  },
);
