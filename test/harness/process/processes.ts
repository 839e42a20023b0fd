import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { onTestFinished } from "vitest";

import { shell } from "../../../runtime/index.js";
import { Program as LaunchedProgram, type ProgramOptions } from "../../../tools/launcher/index.js";
import { byDepth } from "../runner/depth.js";
import { bundledNodeIn, CURRENT_BUNDLE } from "./bundled-node.js";

export type { Json } from "../../../tools/launcher/index.js";

const root = fileURLToPath(new URL("../../../", import.meta.url));

/** The program, which `test/harness/runner/compiled.ts` has built of today's sources. */
export const PROGRAM = join(root, "dist/tools/cli/main.js");

/** The script that starts the nodes of a cluster. A shallow run uses the bundle of the same code, which halves the cost of a start. */
export const NODE_PROGRAM = byDepth(bundledNodeIn(CURRENT_BUNDLE), PROGRAM);

/** The bundle from which `kvraft` runs short commands. It starts in less than half the time. */
export const BUNDLED_PROGRAM = join(root, "dist/tools/cli/kvraft.cjs");

/**
 * The command `kvraft` as a shell script. It runs nodes from `NODE_PROGRAM`, and the other commands from the
 * bundle, as the installed command does. It names the compile cache itself, because the tests give their shells almost no variables.
 */
const KVRAFT_SCRIPT = shell`program=${BUNDLED_PROGRAM}
case $1 in serve | cluster) program=${NODE_PROGRAM} ;; esac
NODE_COMPILE_CACHE=${process.env["NODE_COMPILE_CACHE"] ?? ""} exec ${process.execPath} "$program" "$@"`;

/** Returns a script that runs `line`. If that begins with `kvraft` or `npx kvraft`, the program replaces the shell. */
export function scriptFor(line: string): string {
  return `kvraft() {\n${KVRAFT_SCRIPT}\n}\n${line.replace(/^npx /, "")}`;
}

/** A `kvraft --json` process that is killed when the test ends. Its default script is `NODE_PROGRAM`. */
export class Program extends LaunchedProgram {
  constructor(args: readonly string[], options: Partial<ProgramOptions> = {}) {
    super(args, { script: NODE_PROGRAM, ...options });
    onTestFinished(() => this.signal("SIGKILL"));
  }
}
