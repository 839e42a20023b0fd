import { rmSync } from "node:fs";

import { buildRelease, installPackage, RELEASES } from "../../tools/launcher/index.js";
import { ROOT } from "../harness/documents.js";
import { copyPackage, CURRENT_DIRECTORY } from "./directories.js";
import { installLibraries } from "./libraries.js";

/** Builds the releases that are not cached yet, and copies the current build as npm would pack it. */
export default async function setup(): Promise<void> {
  await Promise.all(RELEASES.map((release) => buildRelease(ROOT, release)));
  await installLibraries(RELEASES.at(-1)!);
  rmSync(CURRENT_DIRECTORY, { recursive: true, force: true });
  copyPackage(ROOT, CURRENT_DIRECTORY);
  installPackage(ROOT);
}
