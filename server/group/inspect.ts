import { dirname, resolve } from "node:path";

import { inspect as inspectStorage, nodeDisk, type Inspection } from "../../storage/index.js";
import { type EngineName } from "../config/settings.js";
import { engineOf } from "../identity/identity.js";
import { engines } from "./engines.js";

/**
 * Reads the directory of one group without modifying or locking it, so a write in progress on a running node may look
 * torn. The engine is taken from node.json in the parent directory, and is unknown without that file.
 */
export async function inspect(dir: string): Promise<Inspection> {
  const engine = await engineOf(dirname(resolve(dir)), nodeDisk);
  const isKnown = engine !== null && Object.hasOwn(engines, engine);
  return inspectStorage(dir, nodeDisk, isKnown ? engines[engine as EngineName].describer : undefined);
}
