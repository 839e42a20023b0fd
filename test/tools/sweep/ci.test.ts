import { execFileSync } from "node:child_process";

import { describe, expect, test } from "vitest";

import { parseSeedList } from "../../../tools/cli/sweep/seed-list.js";
import { ENGINE_NAMES } from "../../../tools/sweep/index.js";
import { SWEEP_MODES } from "../../../tools/sweep/runner/index.js";
import { readText, ROOT } from "../../harness/documents.js";

const SEED_LIST = "test/tools/sweep/failed-seeds.txt";
/** Prints the stage's commands instead of running them. */
const DRY_RUN = `
  need_build() { :; }
  need_newest() { :; }
  step() { shift; echo "$*"; }
  source .ci/sweeps.sh
  stage_sweep`;
const commands = execFileSync("bash", ["-ec", DRY_RUN], { cwd: ROOT, encoding: "utf8" }).split("\n");

for (const mode of [undefined, ...SWEEP_MODES]) {
  describe(`CI's sweep of ${mode ?? "bare servers"}`, () => {
    const ofMode = commands.filter((command) => SWEEP_MODES.find((each) => command.includes(` --${each} `)) === mode);

    test.each(ENGINE_NAMES)("runs new seeds and the regression seeds on %s", (engine) => {
      const ofEngine = ofMode.filter((command) => command.includes(`--engine ${engine}`)).join("\n");
      expect(ofEngine).toMatch(/--today --seeds [1-9]/);
      expect(ofEngine).toContain(`--also ${SEED_LIST}`);
      expect(parseSeedList(readText(SEED_LIST), engine, mode)).not.toEqual([]);
    });

    test("checks determinism", () => {
      expect(ofMode.join("\n")).toContain("--check-determinism");
    });
  });
}

test("whole nodes run their own lines of a seed list, or else those of bare servers", () => {
  const list = "1 a\nnodes 2 b\nnodes paxos 3 c\nnodes raft 4 d";
  expect(parseSeedList(list, "raft", "nodes")).toEqual([2, 4]);
  expect(parseSeedList(list, "paxos", "nodes")).toEqual([3]);
  expect(parseSeedList(list)).toEqual([1]);
  expect(parseSeedList("1 a\nshards 2 b", "raft", "nodes")).toEqual([1]);
});
