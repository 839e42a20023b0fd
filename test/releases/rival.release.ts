import { expect, test } from "vitest";

import { Child } from "../../tools/launcher/index.js";
import { ROOT } from "../harness/documents.js";
import { byDepth } from "../harness/runner/depth.js";
import { LATEST } from "./build.js";

const BRIEFLY = "--parts calls,waiters --loads 4 --scale 0.01 --seconds 0.1 --rounds 1 --warm-up 0".split(" ");

test("the benchmark runs beside the latest release", async () => {
  const { name, version } = LATEST;
  const args = ["run", "--silent", "bench", "--", "--rival", version, ...BRIEFLY, "--keys", byDepth("200", "10000")];
  const bench = new Child("npm", args, { cwd: ROOT, hasGroup: true });
  expect(await bench.ended, bench.tail).toBe(0);
  expect(bench.stdout).toContain(`kvraft / ${name}: medians`);
  for (const what of ["put", "get", "event", "handover"]) {
    expect(bench.stdout).toMatch(new RegExp(`\\| ${what} +\\|[^|]+\\| [\\d,]+ / \\d`));
  }
});
