import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { configDefaults, defineConfig, type TestUserConfig } from "vitest/config";

import { QUICK_FILES } from "./test/harness/runner/quick.js";
import { SlowFirst } from "./test/harness/runner/sequencer.js";
import { staticExports } from "./test/harness/runner/static-exports.js";
import { filesOfLabel } from "./test/repo/labels.js";

/** Node 20 parses these certificates at every start, which doubles its start time. The tests reach only loopback. */
const env = { NODE_EXTRA_CA_CERTS: "" };

const simulated: TestUserConfig = {
  env,
  // A simulation replaces the clock and the randomness of its process, and a stuck process can be killed. Each process runs many
  // files, so V8 compiles the simulator once for all of them.
  pool: "forks",
  isolate: false,
  // The default leaves one core idle, which is half of a small machine.
  maxWorkers: "100%",
  // These limits only end tests that hang, so they leave room for a machine that is several times slower.
  testTimeout: 120_000,
  hookTimeout: 60_000,
  expect: { poll: { timeout: 20_000 } },
};

/** Each of these takes many seconds even at its smallest size. CI runs them with the full soak (`--mode soak`). */
const FULL_SOAK_ONLY = [
  ...["directory", "disk", "kill", "links", "pause"].map((name) => `test/system/crash-${name}.test.ts`),
  "test/system/holders.test.ts",
  "test/system/shard-moves.test.ts",
  "test/kvraft/memory.test.ts",
  "test/kvraft/scale.test.ts",
  "test/mutants/search.test.ts",
  "test/paxos/registers-sweep.test.ts",
  "test/server/backup/sharded-commands.test.ts",
  "test/server/simulated/load.test.ts",
  "test/server/simulated/lost-files.test.ts",
  "test/server/simulated/shard-trouble.test.ts",
  "test/server/simulated/trouble.test.ts",
  "test/sim/long-histories.test.ts",
  "test/tools/sweep/scale-loads.test.ts",
  "test/tools/sweep/sweep.test.ts",
  "test/transport/fuzz.test.ts",
  "test/tools/labs/hand-in.test.ts",
  "test/tools/labs/project-2025.test.ts",
  "test/tools/labs/whole-parts.test.ts",
  "test/tools/labs/shard-project.test.ts",
  "test/tools/sweep/nodes.test.ts",
  "test/tools/sweep/stress.test.ts",
];

/** Returns the files that `npm test` leaves out, or of which it runs only a part. */
function soakFiles(): string[] {
  const root = new URL("./", import.meta.url);
  const partial = readdirSync(new URL("test", root), { recursive: true, encoding: "utf8" })
    .map((name) => `test/${name.replaceAll("\\", "/")}`)
    .filter((path) => path.endsWith(".test.ts") && !path.startsWith("test/releases/"))
    .filter((path) => /harness\/\w+\/(soak|crash-story)\.js/.test(readFileSync(new URL(path, root), "utf8")));
  return [...FULL_SOAK_ONLY, ...partial];
}

const built: TestUserConfig = {
  ...simulated,
  globalSetup: fileURLToPath(new URL("./test/harness/runner/compiled.ts", import.meta.url)),
  sequence: { sequencer: SlowFirst },
};

/** The suites that `vitest --mode NAME` selects. */
const SUITES: Readonly<Record<string, TestUserConfig>> = {
  // The default mode.
  test: {
    ...built,
    include: [...(filesOfLabel(process.argv.slice(2)) ?? ["test/**/*.test.ts"])],
    exclude: [
      ...configDefaults.exclude,
      "test/releases/**",
      // A file that the command line names in full always runs.
      ...(process.env["FULL_SOAK"] === "1" ? [] : FULL_SOAK_ONLY.filter((file) => !process.argv.includes(file))),
    ],
  },
  soak: { ...built, include: soakFiles(), env: { ...env, FULL_SOAK: "1" } },
  quick: { ...simulated, include: [...QUICK_FILES] },
  // These need Chromium, which paints on all cores.
  browser: {
    include: ["test/tools/inspector/*.browser.ts"],
    pool: "forks",
    maxWorkers: 1,
    testTimeout: 60_000,
    hookTimeout: 60_000,
  },
  // These need the git history and the npm registry. Each runs a cluster of processes, so more workers would not help.
  releases: {
    globalSetup: fileURLToPath(new URL("./test/releases/setup.ts", import.meta.url)),
    include: ["test/releases/*.test.ts"],
    pool: "forks",
    maxWorkers: 2,
    env,
    sequence: { sequencer: SlowFirst },
    testTimeout: 180_000,
    hookTimeout: 60_000,
  },
  // These need etcd's clients and programs that run on etcd. Most of them wait most of the time, so all files run at once.
  etcd: {
    globalSetup: fileURLToPath(new URL("./test/harness/runner/compiled.ts", import.meta.url)),
    include: ["test/etcd/judges/*.judge.ts"],
    pool: "forks",
    maxWorkers: 8,
    env,
    testTimeout: 600_000,
    hookTimeout: 600_000,
  },
};

export default defineConfig(({ mode }) => {
  const test = SUITES[mode];
  if (test === undefined) throw new Error(`unknown mode "${mode}"; use one of ${Object.keys(SUITES).join(", ")}`);
  return { test, plugins: [staticExports()] };
});
