import { spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";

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

  test("check the releases' API and data every day, and the rest of them within four days", () => {
    const definitions = script.match(/^RELEASE_TURNS=.*|^todays_releases\(\) \{$[^]*?^\}$/gm).join("\n");
    const days = [0, 1, 2, 3].map((day) => {
      const program = `DAY=${day}\n${definitions}\ntodays_releases`;
      return spawnSync("bash", ["-c", program], { cwd: ROOT, encoding: "utf8" }).stdout.match(/[\w-]+\.release\.ts/g);
    });
    const all = readdirSync(`${ROOT}test/releases`).filter((file) => file.endsWith(".release.ts"));
    expect(new Set(days.flat())).toEqual(new Set(all));
    const daily = all.filter((file) => days.every((files) => files.includes(file)));
    expect(daily).toEqual(["backup", "data", "options", "programs", "surface"].map((name) => `${name}.release.ts`));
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
