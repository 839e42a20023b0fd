// A test file's suffix decides its tier, and each tier is a project. docs/develop/testing.md says which tier a new test belongs to.

import { fileURLToPath } from "node:url";

import { configDefaults, defineConfig, type TestUserConfig } from "vitest/config";

import { ResetsLast } from "./test/harness/runner/resets-last.js";
import { selectionOf } from "./test/harness/runner/selection.js";
import { SLOW_FILES } from "./test/harness/runner/slow-files.js";
import { staticExports } from "./test/harness/runner/static-exports.js";

const { hasSlow, hasSoak, lab } = selectionOf(process.argv.slice(2), process.env);
const stem = lab === undefined ? "test/**/*" : `test/${lab}`;

const compile = fileURLToPath(new URL("./test/harness/runner/compiled.ts", import.meta.url));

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

const soak: TestUserConfig = { ...simulated, include: [`${stem}.soak.test.ts`], globalSetup: compile };

const NOT_STANDARD = [...configDefaults.exclude, "**/*.soak.test.ts"];

/** The soak files that never wait for real time, so that they tolerate a busy machine. */
const VIRTUAL_SOAK = [
  "test/*.soak.test.ts",
  "test/{kvraft,labrpc,paxos,properties,raft,server/simulated,service,shards,sim,storage,stories,testing,tools/sweep}/**/*.soak.test.ts",
];

/** The soak files of the labs, the demo and the other tools. They start processes with time limits, but no real cluster. */
const TOOLS_SOAK = ["test/tools/*.soak.test.ts", "test/{mutants,tools/inspector,tools/labs}/**/*.soak.test.ts"];

/** The tiers. `vitest --mode NAME` selects one, and the default mode is "test". */
const TIERS: Readonly<Record<string, TestUserConfig>> = {
  // This is a part of the next tier. Its files start no process, open no socket and write no file, so they run on every platform.
  quick: { ...simulated, include: [`${stem}.quick.test.ts`] },
  test: {
    ...simulated,
    include: [`${stem}{,.quick}.test.ts`],
    exclude: hasSlow ? NOT_STANDARD : [...NOT_STANDARD, ...SLOW_FILES],
    globalSetup: compile,
  },
  slow: { ...simulated, include: SLOW_FILES, exclude: NOT_STANDARD, globalSetup: compile },
  soak,
  // CI runs the soak tier in these three parts, the first at a low priority beside the others.
  "soak-simulated": {
    ...soak,
    include: VIRTUAL_SOAK,
    runner: fileURLToPath(new URL("./test/harness/runner/low-priority.ts", import.meta.url)),
    env: { ...env, TEST_LIMIT_MS: "600000" },
    testTimeout: 0,
    hookTimeout: 600_000,
  },
  "soak-tools": { ...soak, include: TOOLS_SOAK },
  "soak-real": { ...soak, exclude: [...configDefaults.exclude, ...VIRTUAL_SOAK, ...TOOLS_SOAK] },
  // These need Chromium, which paints on all cores.
  browser: {
    include: ["test/**/*.browser.ts"],
    pool: "forks",
    maxWorkers: 1,
    testTimeout: 60_000,
    hookTimeout: 60_000,
  },
  // These need the git history and the npm registry. Each runs a cluster of processes, so more workers would not help.
  releases: {
    include: ["test/**/*.release.ts"],
    globalSetup: fileURLToPath(new URL("./test/releases/setup.ts", import.meta.url)),
    pool: "forks",
    maxWorkers: 2,
    env,
    testTimeout: 180_000,
    hookTimeout: 60_000,
  },
  // These need etcd's clients and programs that run on etcd. They often wait, but all at once would starve each other as they start.
  etcd: {
    include: ["test/**/*.judge.ts"],
    globalSetup: compile,
    pool: "forks",
    maxWorkers: 4,
    env,
    testTimeout: 600_000,
    hookTimeout: 600_000,
  },
};

export default defineConfig(({ mode }) => {
  if (!(mode in TIERS)) throw new Error(`unknown mode "${mode}"; use one of ${Object.keys(TIERS).join(", ")}`);
  const names = mode === "test" && hasSoak ? ["test", "soak"] : [mode];
  const projects = names.map((name) => ({ test: { ...TIERS[name], name }, plugins: [staticExports()] }));
  return { test: { projects, sequence: { sequencer: ResetsLast } } };
});
