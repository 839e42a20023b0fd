import { fileURLToPath } from "node:url";

import { configDefaults, defineConfig } from "vitest/config";

import { SlowFirst } from "./test/harness/sequencer.js";
import { filesOfLabel } from "./test/repo/labels.js";

export default defineConfig({
  test: {
    globalSetup: fileURLToPath(new URL("./test/harness/compiled.ts", import.meta.url)),
    include: [...(filesOfLabel(process.argv.slice(2)) ?? ["test/**/*.test.ts"])],
    // These need the git history and the npm registry: `npm run test:releases`.
    exclude: [...configDefaults.exclude, "test/releases/**"],
    // Processes: a simulation forbids the clock and the dice of the process that it runs in, and a run that is stuck can be
    // ended from outside. Each process runs many files, so V8 compiles the simulator once for all of them.
    pool: "forks",
    isolate: false,
    // All cores: the default leaves one idle, which is half of a small machine.
    maxWorkers: "100%",
    sequence: { sequencer: SlowFirst },
    // These limits only end tests that hang, so they leave room for a machine that is several times slower.
    testTimeout: 120_000,
    hookTimeout: 60_000,
    expect: { poll: { timeout: 20_000 } },
  },
});
