import { basename, dirname, resolve } from "node:path";

import { ignoreExpected } from "../../runtime/index.js";
import { inspect as inspectStorage, nodeDisk, type Inspection } from "../../storage/index.js";
import { adviseSalvage } from "../identity/only-copy.js";
import { DEFAULT_GROUP, type EngineName } from "../config/settings.js";
import { engineIn, read, witnessIn } from "../identity/identity-file.js";
import { engines } from "./engines.js";

/**
 * Reads the directory of one group without modifying or locking it, so a write in progress on a running node may look
 * torn. The engine is taken from node.json in the parent directory, and is unknown without that file.
 */
export async function inspect(dir: string): Promise<Inspection> {
  const directory = dirname(resolve(dir));
  // node.json is read first, because a running node's log only grows beyond what that file says.
  const node = await read(directory, nodeDisk).catch(ignoreExpected);
  if (!node) return inspectStorage(dir);

  const engine = engineIn(node);
  const describer = Object.hasOwn(engines, engine) ? engines[engine as EngineName].describer : undefined;
  const inspection = await inspectStorage(dir, nodeDisk, describer, witnessIn(node, basename(resolve(dir))));

  // A directory does not record the kinds of its groups. If it has others, the command asks for them.
  const data = { directory, groups: [DEFAULT_GROUP], customGroups: [] };
  adviseSalvage(inspection.problem, data, node.nodes.length > 1 ? "some" : "unknown");
  return inspection;
}
