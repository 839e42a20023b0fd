import { existsSync } from "node:fs";
import { realpath } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";

import { ignoreExpected } from "../../runtime/index.js";
import { inspect as inspectStorage, nodeDisk, type Inspection } from "../../storage/index.js";
import { adviseSalvage } from "../node/identity/only-copy.js";
import { DEFAULT_GROUP, type EngineName } from "../config/settings.js";
import { engineIn, FILE, lostIdentityError, read, witnessIn } from "../node/identity/identity-file.js";
import { isNodeDirectoryName } from "../node/identity/misplaced.js";
import { engines } from "../node/group/engines.js";

/**
 * Reads the directory of one group without modifying or locking it, so a write in progress on a running node may look
 * torn. The engine is taken from node.json in the parent directory, and is unknown without that file.
 */
export async function inspect(dir: string): Promise<Inspection> {
  // A symbolic link may lead to a group's directory, or a group's directory may be a link to another disk.
  const paths = [resolve(dir), await realpath(dir).catch(() => resolve(dir))];
  const path = paths.find((each) => existsSync(join(dirname(each), FILE))) ?? resolve(dir);
  const directory = dirname(path);
  // node.json is read first, because a running node's log only grows beyond what that file says.
  const node = await read(directory, nodeDisk).catch(ignoreExpected);
  if (!node) {
    const inspection = await inspectStorage(dir);
    const isLost = node === null && isNodeDirectoryName(directory) && inspection.problem === null;
    if (!isLost) return inspection;
    const problem = lostIdentityError(directory, `${join(directory, FILE)} is missing or damaged`, true);
    return { ...inspection, state: null, problem };
  }

  const engine = engineIn(node);
  const describer = Object.hasOwn(engines, engine) ? engines[engine as EngineName].describer : undefined;
  const inspection = await inspectStorage(dir, nodeDisk, describer, witnessIn(node, basename(path)));

  // A directory does not record the kinds of its groups. If it has others, the command asks for them.
  const data = { directory, groups: [DEFAULT_GROUP], customGroups: [] };
  adviseSalvage(inspection.problem, data, node.nodes.length > 1 ? "some" : "unknown");
  return inspection;
}
