// docs/develop/testing.md explains the tags, the suffixes and the depth.

import { fileURLToPath } from "node:url";

import { defineConfig, type TestUserConfig } from "vitest/config";

import { FileOrder } from "./test/harness/runner/file-order.js";
import { labRecap } from "./test/harness/runner/lab-recap.js";
import { reportersOf } from "./test/harness/runner/lab-reporter.js";
import { needsBuild, patternChanges, selectionOf } from "./test/harness/runner/selection.js";
import { staticExports } from "./test/harness/runner/static-exports.js";
import { TAGS } from "./test/harness/runner/tags.js";
import { workerDeaths } from "./test/harness/runner/worker-deaths.js";

const compile = fileURLToPath(new URL("./test/harness/runner/compiled.ts", import.meta.url));
const selection = selectionOf(process.argv.slice(2));

/**
 * Simulated disks allocate so many buffers that V8 runs a full garbage collection about once a second. These flags
 * make collections rarer. They depend on V8's version, and worker threads refuse them.
 */
const GC_FLAGS: Readonly<Record<number, string[]>> = {
  20: ["--min-semi-space-size=32", "--max-semi-space-size=32", "--initial-old-space-size=1024"],
  26: ["--external-memory-accounted-in-global-limit", "--initial-old-space-size=1024"],
};
const usesThreads = process.argv.some((arg) => /^(--pool=)?threads$/.test(arg));
const gcFlags = usesThreads ? [] : (GC_FLAGS[Number.parseInt(process.versions.node)] ?? []);

/** `vitest --mode NAME` selects one of these, and the default mode is "test". */
const MODES: Readonly<Record<string, TestUserConfig>> = {
  test: {
    ...selection,
    reporters: reportersOf(process.argv.slice(2)),
    globalSetup: needsBuild(selection) ? compile : [],
    // Each process runs many files, so V8 compiles the simulator once for all of them.
    isolate: false,
    execArgv: gcFlags,
    // The default leaves one core idle, which is half of a small machine.
    maxWorkers: "100%",
    expect: { poll: { timeout: 20_000 } },
  },
  // These need Chromium and Firefox, which paint on all cores.
  browser: {
    include: ["test/**/*.browser.ts"],
    globalSetup: compile,
    isolate: false,
    // Firefox is driven over a WebSocket, which Node 20 has only behind a flag.
    execArgv: "WebSocket" in globalThis ? [] : ["--experimental-websocket"],
    maxWorkers: 1,
    provide: { limitMs: 60_000 },
    expect: { poll: { timeout: 50_000 } },
  },
  // These need the git history and the npm registry. Each runs a cluster of processes, so more workers would not help.
  releases: {
    include: ["test/**/*.release.ts"],
    globalSetup: fileURLToPath(new URL("./test/releases/setup.ts", import.meta.url)),
    isolate: false,
    // TypeScript's checker and the modules of six builds fill the heap quickly, so a large one saves many garbage
    // collections.
    execArgv: [...gcFlags, "--min-semi-space-size=32"],
    maxWorkers: 2,
    provide: { limitMs: 180_000 },
  },
  // These record the fixtures of test/stored/ that are missing. They mostly wait for elections and timeouts.
  record: { include: ["test/**/*.record.ts"], provide: { limitMs: 300_000 } },
  // These need etcd's clients and programs that run on etcd. They often wait, but all at once would starve each other
  // as they start.
  etcd: {
    include: ["test/**/*.judge.ts"],
    globalSetup: [compile, fileURLToPath(new URL("./test/etcd/judges/setup.ts", import.meta.url))],
    maxWorkers: 4,
    provide: { limitMs: 600_000 },
  },
};

export default defineConfig(({ mode }) => {
  if (!(mode in MODES)) throw new Error(`unknown mode "${mode}"; use one of ${Object.keys(MODES).join(", ")}`);
  return {
    // The files in examples/minimal/ import "kvraft/labs", as a student's files do. The alias resolves that name to the
    // sources, so that their tests need no build.
    resolve: { alias: { "kvraft/labs": fileURLToPath(new URL("./tools/labs/index.ts", import.meta.url)) } },
    plugins: [
      staticExports(),
      workerDeaths(),
      // Reporters print in the order of their plugins, and the recap must come last.
      labRecap(),
      mode === "test" && patternChanges(process.argv.slice(2)),
    ],
    test: {
      // A simulation replaces the clock and the randomness of its process, and a stuck process can be killed.
      pool: "forks",
      // Node 20 parses these certificates at every start, which doubles its start time. The tests reach only loopback.
      env: { NODE_EXTRA_CA_CERTS: "" },
      // The runner has a timeout that does not count waits for a core. A mode may set it as `limitMs`.
      runner: fileURLToPath(new URL("./test/harness/runner/vitest-runner.ts", import.meta.url)),
      testTimeout: 0,
      hookTimeout: 600_000,
      tags: TAGS,
      // Some tests check that vitest's real console works in a simulation, so they cannot mock it. This hides their
      // lines.
      onConsoleLog: (log: string) => !log.startsWith("expected output: "),
      // Later runs reuse the transformed modules.
      experimental: { fsModuleCache: true },
      sequence: { sequencer: FileOrder },
      ...MODES[mode],
    },
  };
});
