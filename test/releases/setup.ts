import { rmSync } from "node:fs";

import { buildRelease, RELEASES } from "../../tools/launcher/index.js";
import { ROOT } from "../harness/documents.js";
import { bundleNode } from "../harness/process/bundled-node.js";
import { bundleDirectory, copyPackage, CURRENT_DIRECTORY, mainOf } from "./directories.js";

/** Builds the releases that are not cached yet, copies the current build as npm would pack it, and bundles the nodes of all. */
export default async function setup(): Promise<void> {
  const released = await Promise.all(RELEASES.map((release) => buildRelease(ROOT, release)));
  rmSync(CURRENT_DIRECTORY, { recursive: true, force: true });
  copyPackage(ROOT, CURRENT_DIRECTORY);
  for (const directory of [...released, CURRENT_DIRECTORY])
    await bundleNode(mainOf(directory), bundleDirectory(directory));
}
