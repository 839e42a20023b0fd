import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

import { onTestFinished } from "vitest";

import { shell } from "../../../runtime/index.js";
import { installedDirectory, Program as LaunchedProgram, type ProgramOptions } from "../../../tools/launcher/index.js";

export type { Json } from "../../../tools/launcher/index.js";

const root = fileURLToPath(new URL("../../../", import.meta.url));

/** The command `kvraft` as users get it. `test/harness/runner/compiled.ts` has built it from today's sources. */
export const PROGRAM = join(installedDirectory(root), "kvraft.cjs");

/** The URL of `kvraft/server` in the same package. */
export const BUILT_SERVER = pathToFileURL(join(installedDirectory(root), "dist/bundle/esm/server.js")).href;

const { NODE_COMPILE_CACHE = "", NODE_OPTIONS = "" } = process.env;

/**
 * The command as a shell script. The tests give their shells almost no variables, so it names the compile cache and the
 * startup snapshot of CI. The two belong together: a process with only one of them overwrites the others' cache.
 */
const KVRAFT_SCRIPT = shell`NODE_COMPILE_CACHE=${NODE_COMPILE_CACHE} NODE_OPTIONS=${NODE_OPTIONS}" $NODE_OPTIONS" exec ${process.execPath} ${PROGRAM} "$@"`;

/** Returns a script that runs `line`. If that begins with `kvraft` or `npx kvraft`, the program replaces the shell. */
export function scriptFor(line: string): string {
  return `kvraft() {\n${KVRAFT_SCRIPT}\n}\n${line.replace(/^npx /, "")}`;
}

/** A `kvraft --json` process that is killed when the test ends. Its default script is `PROGRAM`. */
export class Program extends LaunchedProgram {
  constructor(args: readonly string[], options: Partial<ProgramOptions> = {}) {
    super(args, { script: PROGRAM, ...options });
    onTestFinished(() => this.signal("SIGKILL"));
  }
}
