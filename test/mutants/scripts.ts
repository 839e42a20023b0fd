import { fileURLToPath } from "node:url";

import type { Plugin } from "vitest/config";
import { startVitest, type TestCase, type Vitest } from "vitest/node";

import { staticExports } from "../harness/runner/static-exports.js";
import { TAGS } from "../harness/runner/tags.js";
import type { ScriptJob, Tell, Told } from "./job.js";

/** Runs test files on the sources with the mutant in them. The mutant is caught if a test fails. */
export async function findFailingTest(job: ScriptJob, tell: Tell): Promise<Told> {
  const changed = new Map(job.changed);
  let run = 0;
  const vitest = await startVitest(
    "test",
    [...job.files],
    {
      root: job.root,
      config: false,
      include: ["test/**/*.test.ts", "test/**/*.release.ts"],
      globalSetup: job.setup ?? [],
      watch: false,
      pool: "forks",
      maxWorkers: 1,
      runner: fileURLToPath(new URL("../harness/runner/vitest-runner.js", import.meta.url)),
      testTimeout: 0,
      // The parent process ends a hook that hangs.
      hookTimeout: 0,
      tags: TAGS,
      ...(job.title !== undefined && { testNamePattern: escaped(job.title) }),
      ...(job.only !== undefined && { testNamePattern: patternOf(job.only) }),
      bail: 1,
      env: { NODE_EXTRA_CA_CERTS: "", TEST_LIMIT_MS: "60000" },
      expect: { poll: { timeout: 20_000 } },
      // Transforming the modules takes longer than most tests.
      experimental: { fsModuleCache: true, fsModuleCachePath: job.cache },
      reporters: [
        {
          onTestCaseResult: (test: TestCase) => {
            if (test.result().state !== "skipped") tell({ run: ++run, seed: 0 });
          },
        },
      ],
    },
    { plugins: [planting(changed), staticExports()] },
  );
  try {
    return judge(vitest);
  } finally {
    await vitest.close();
  }
}

/** Replaces the changed sources. Their text is a part of the cache key, so the cache never mixes mutants. */
function planting(changed: ReadonlyMap<string, string>): Plugin {
  return {
    name: "mutant",
    enforce: "pre",
    transform: (_code, id) => changed.get(id),
    configureVitest: (context) => context.experimental_defineCacheKeyGenerator(({ id }) => changed.get(id)),
  };
}

function judge(vitest: Vitest): Told {
  const modules = vitest.state.getTestModules();
  const tests = modules.flatMap((module) => [...module.children.allTests()]);
  const failed = tests.find((test) => test.result().state === "failed");
  if (failed !== undefined) {
    const test = { file: failed.module.relativeModuleId, name: failed.fullName };
    return { caught: true, by: test.name, detail: messageOf(failed), test };
  }
  // A file that cannot be loaded, or an unhandled error, also fails a run of the test suite.
  const errors = [...modules.flatMap((module) => module.errors()), ...vitest.state.getUnhandledErrors()];
  const [error] = errors as { message?: string }[];
  if (error !== undefined) return { caught: true, by: "the test file runs", detail: String(error.message) };
  return { caught: false, by: "", detail: "" };
}

/**
 * Returns a pattern that matches one test. Vitest matches it against the names of the suites and the test, joined by
 * spaces.
 */
function patternOf(fullName: string): RegExp {
  const names = fullName.split(" > ").map(escaped);
  return new RegExp(`^${names.join(" (> )?")}$`);
}

const escaped = (text: string): string => text.replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`);

const messageOf = (test: TestCase): string => test.result().errors?.[0]?.message ?? "";
