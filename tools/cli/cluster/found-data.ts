// Compares the data in a directory with the nodes that `kvraft cluster` is about to run. Empty nodes beside the data of
// other members could form a majority, and would then serve an empty store.

import { existsSync } from "node:fs";
import { join } from "node:path";

import { shell } from "../../../runtime/index.js";
import { ConfigError } from "../../../server/config/error.js";
import { DEFAULT_DATA_DIR, DEFAULT_ENGINE, type EngineName } from "../../../server/config/settings.js";
import { holdsData, read, UNFINISHED, type StoredContent } from "../../../server/node/identity/identity-file.js";
import { nodeDisk } from "../../../storage/index.js";

export interface FoundNode {
  readonly id: number;
  readonly path: string;
  /** The content of node.json, or null if only logs are left. */
  readonly identity: StoredContent | null;
}

export const DEFAULT_PORT = 7001;

/**
 * The flags of `kvraft cluster` that an error repeats in the command that it suggests, apart from the flag that was
 * wrong.
 */
interface KeptFlags {
  readonly dataDir: string;
  readonly size: number;
  readonly port: number;
  readonly etcdPort: number | undefined;
  readonly engine: EngineName | undefined;
}

/** The cluster that the command has been asked to run. */
export interface Request {
  readonly flags: KeptFlags;
  readonly ids: readonly number[];
  readonly engine: EngineName;
  /** Whether the directory has no configuration files yet. */
  readonly isNew: boolean;
}

export const isUnfinished = ({ identity }: FoundNode): boolean => (identity?.format as unknown) === UNFINISHED;

/** Returns the nodes that have files in `directory`, sorted by id. */
export async function findNodes(directory: string): Promise<FoundNode[]> {
  const found: FoundNode[] = [];
  for (const name of await nodeDisk.list(directory).catch(() => [])) {
    const [, id] = /^node-(\d+)$/.exec(name) ?? [];
    if (id === undefined) continue;
    const path = join(directory, name);
    const identity = await read(path, nodeDisk);
    if (identity !== null || (await holdsData(path, nodeDisk))) found.push({ id: Number(id), path, identity });
  }
  return found.sort((a, b) => a.id - b.id);
}

/** Returns the engine that wrote the data, or undefined if there are none. */
export function engineOfData(found: readonly FoundNode[]): EngineName | undefined {
  const identity = found.find((node) => node.identity !== null)?.identity;
  return identity ? ((identity.engine ?? DEFAULT_ENGINE) as EngineName) : undefined;
}

/**
 * Returns the ids of the nodes that began the cluster, or undefined if they are unknown or may no longer be the
 * members.
 */
export function membersOf({ identity }: Pick<FoundNode, "identity">): readonly number[] | undefined {
  // node.json has `joinedAt` if the node was added later, and `firstGroups` once the members have begun to change.
  return identity?.firstGroups === undefined && identity?.joinedAt === undefined ? identity?.nodes : undefined;
}

function wordsOf({ dataDir, size, port, etcdPort, engine }: KeptFlags): string[] {
  const words = ["--data-dir", dataDir, "--size", String(size)];
  if (port !== DEFAULT_PORT) words.push("--port", String(port));
  if (etcdPort !== undefined) words.push("--etcd-port", String(etcdPort));
  if (engine !== undefined) words.push("--engine", engine);
  return words;
}

/** Returns the command that starts a cluster with a copy of `source`, in a directory that does not exist yet. */
export function copyCommand(source: string, flags: KeptFlags): string {
  let target = DEFAULT_DATA_DIR;
  for (let i = 2; existsSync(target); i++) target = `${DEFAULT_DATA_DIR}-${i}`;
  return shell`kvraft cluster --from ${source} ${wordsOf({ ...flags, dataDir: target })}`;
}

/** @throws ConfigError with a command that works, if the data belong to another cluster than the requested one. */
export function checkFit(found: readonly FoundNode[], request: Request): void {
  const { flags, ids, engine, isNew } = request;
  const { dataDir } = flags;
  const requested = found.filter(({ id }) => ids.includes(id));
  if (requested.some(isUnfinished)) {
    const advice = 'repeat the "kvraft cluster --from PATH" or "kvraft restore FILE" that began it';
    throw new ConfigError("dataDir", `${dataDir} holds an unfinished copy; ${advice}`);
  }
  const isMajorityEmpty = 2 * requested.length < ids.length;
  for (const node of isNew ? found : requested) {
    if (node.identity?.blank === true || isUnfinished(node)) continue;
    const members = membersOf(node) ?? ids;
    // An earlier run may have been given only some members, while the others run elsewhere.
    const fits = ids.every((id) => members.includes(id)) && (!isNew || members.length === ids.length);
    if (!fits || isMajorityEmpty) throw misfit(node, found, request);
  }
  const written = engineOfData(requested) ?? engine;
  if (isNew && written !== engine) {
    const command = shell`kvraft cluster ${wordsOf({ ...flags, engine: written })}`;
    throw new ConfigError("engine", `${dataDir} holds data of the engine ${written}, not ${engine}; run "${command}"`);
  }
}

function misfit(node: FoundNode, found: readonly FoundNode[], { flags, ids, isNew }: Request): ConfigError {
  const members = membersOf(node);
  const present = found.map(({ id }) => id).join(", ");
  const owner = members?.length === 1 ? "a store of one node" : `a cluster of ${members?.length ?? "other"} nodes`;
  const sentences = [
    `${node.path} belongs to ${owner}, and there are files of node ${present}, so ${ids.length} nodes cannot start there`,
    `To start a cluster with a copy of that node's data, run "${copyCommand(node.path, flags)}"`,
  ];
  if (isNew && members?.join(", ") === present && members.every((id, i) => id === i + 1)) {
    const command = shell`kvraft cluster ${wordsOf({ ...flags, size: members.length, engine: undefined })}`;
    sentences.push(`To serve the data in place, run "${command}"`);
  }
  return new ConfigError("dataDir", sentences.join(". "));
}
