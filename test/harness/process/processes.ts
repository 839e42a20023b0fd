import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { onTestFinished } from "vitest";

import { Program as LaunchedProgram, type ProgramOptions } from "../../../tools/launcher/index.js";

export type { Json } from "../../../tools/launcher/index.js";

const root = fileURLToPath(new URL("../../../", import.meta.url));

/** The program, which `test/harness/runner/compiled.ts` has built of today's sources. */
export const PROGRAM = join(root, "dist/tools/cli/main.js");

/** The bundle from which `kvraft` runs short commands. It starts in less than half the time. */
export const BUNDLED_PROGRAM = join(root, "dist/tools/cli/kvraft.cjs");

/** A `kvraft --json` process that is killed when the test ends. Its default script is `PROGRAM`. */
export class Program extends LaunchedProgram {
  constructor(args: readonly string[], options: Partial<ProgramOptions> = {}) {
    super(args, { script: PROGRAM, ...options });
    onTestFinished(() => this.signal("SIGKILL"));
  }
}
