import { spawnSync } from "node:child_process";

import { beforeEach, describe, expect, test } from "vitest";

import { readText, ROOT } from "../harness/documents.js";
import { needs } from "../harness/platform.js";

beforeEach(() => needs("shell"));

describe("the stages", () => {
  const script = readText(".ci/run");
  const stages = /^STAGES=\((.*)\)$/m.exec(script)[1].split(" ");

  test("all run without an argument, types and lint first", () => {
    const bodyOf = (name: string) => new RegExp(`^${name}\\(\\) \\{$([^]*?)^\\}$`, "m").exec(script)[1];
    const body = bodyOf("all_stages").replace("beside simulations", bodyOf("simulations"));
    const called = [...body.matchAll(/\bstage_(\w+)/g)].map(([, name]) => name);
    expect(called[0]).toBe("check");
    expect(called.toSorted()).toEqual(stages.toSorted());
    const defined = [...(script + readText(".ci/sweeps.sh")).matchAll(/^stage_(\w+)\(\)/gm)].map(([, name]) => name);
    expect(defined.toSorted()).toEqual(stages.toSorted());
  });

  test("each have a job in the workflow", () => {
    const [, jobs] = /stage:\s+\[([^\]]*)\]/.exec(readText(".github/workflows/ci.yml"));
    expect(jobs.match(/\w+/g)).toEqual(stages);
  });

  test("are listed if the argument names none", () => {
    const { status, stderr } = spawnSync("bash", [".ci/run", "test package"], { cwd: ROOT, encoding: "utf8" });
    expect(status).toBe(2);
    expect(stderr).toContain(stages.join(" "));
  });
});
