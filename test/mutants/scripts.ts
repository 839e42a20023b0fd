import { startVitest, type TestCase, type Vitest } from "vitest/node";

import type { ScriptJob, Told } from "./job.js";

/** Runs test files on the sources with the mutant in them. Caught where a test fails. */
export async function findFailingTest(job: ScriptJob, tell: (told: Told) => void): Promise<Told> {
  const changed = new Map(job.changed);
  let run = 0;
  const vitest = await startVitest(
    "test",
    [...job.files],
    {
      root: job.root,
      config: false,
      include: ["test/**/*.test.ts"],
      watch: false,
      pool: "forks",
      maxWorkers: 1,
      testTimeout: 60_000,
      // A mutant may need the full size of a soak test, or its second engine.
      env: { FULL_SOAK: "1" },
      bail: 1,
      reporters: [{ onTestCaseResult: () => tell({ run: ++run, seed: 0 }) }],
    },
    { plugins: [{ name: "mutant", enforce: "pre", transform: (_code, id) => changed.get(id) }] },
  );
  try {
    return judge(vitest);
  } finally {
    await vitest.close();
  }
}

function judge(vitest: Vitest): Told {
  const modules = vitest.state.getTestModules();
  const tests = modules.flatMap((module) => [...module.children.allTests()]);
  const failed = tests.find((test) => test.result().state === "failed");
  if (failed !== undefined) return { caught: true, by: failed.fullName, detail: messageOf(failed) };
  // No test failed, but a whole file, or something that no test waited for: that does not go unnoticed either.
  const errors = [...modules.flatMap((module) => module.errors()), ...vitest.state.getUnhandledErrors()];
  const [error] = errors as { message?: string }[];
  if (error !== undefined) return { caught: true, by: "the test file runs", detail: String(error.message) };
  if (tests.length === 0) return { caught: true, by: "there are tests", detail: "none was found" };
  return { caught: false, by: "", detail: "" };
}

const messageOf = (test: TestCase): string => test.result().errors?.[0]?.message ?? "";
