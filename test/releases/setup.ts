import { rmSync } from "node:fs";

import { buildRelease, installPackage, RELEASES } from "../../tools/launcher/index.js";
import { ROOT } from "../harness/documents.js";
import { copyPackage, CURRENT_DIRECTORY } from "./directories.js";
import { installLibraries } from "./libraries.js";

/** Builds the latest release unless it is cached, and copies the current build as npm would pack it. */
export default async function setup(): Promise<void> {
  const latest = RELEASES.at(-1)!;
  await buildRelease(ROOT, latest);
  await installLibraries(latest);
  rmSync(CURRENT_DIRECTORY, { recursive: true, force: true });
  copyPackage(ROOT, CURRENT_DIRECTORY);
  installPackage(ROOT);
}
