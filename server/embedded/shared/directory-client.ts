// Lets a `kvraft` command reach an embedded store by its data directory. If processes share the store, the command
// connects to its owner. Otherwise the command runs the store itself until it has finished.

import { existsSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";

import type { Clerk } from "../../../kvraft/internal.js";
import { DirectoryLockedError, poll, realRuntime, withDeadline, type CallOptions } from "../../../runtime/index.js";
import { isLockedElsewhere, nodeDisk, storesIn } from "../../../storage/index.js";
import { CLUSTER_FILE } from "../../config/find-cluster.js";
import { DEFAULT_GROUP } from "../../config/settings.js";
import { FILE, read, WrongDirectoryError } from "../../node/identity/identity-file.js";
import { isNodeDirectoryName, misplacedIn } from "../../node/identity/misplaced.js";
import { memberError, storeNodeOptions } from "../store-node.js";
import { openShared, type SharedHandle } from "./handle.js";
import { OWNER_SERVICE, type OwnerStatus } from "./link.js";

const RETRY_MS = 10;

export interface DirectoryOptions {
  readonly dataDir: string;
  /** Whether a missing store is created. */
  readonly mayCreate: boolean;
  readonly warn: (message: string) => void;
}

export interface DirectoryClient extends AsyncDisposable, Pick<SharedHandle, "backup" | "backupOfOwner"> {
  readonly clerk: Clerk;
  ownerStatus(options: CallOptions): Promise<OwnerStatus>;
  /** Says which process does not answer. */
  describeOutage(): string;
}

/** @throws WrongDirectoryError if the directory has no store, or belongs to a cluster; the errors of `openStore` */
export async function openDirectory({ dataDir, mayCreate, warn }: DirectoryOptions): Promise<DirectoryClient> {
  await checkIsStore(dataDir, mayCreate);
  const runtime = realRuntime();
  const options = { dataDir, node: storeNodeOptions({ dataDir }, runtime), limits: {}, isCommand: true, warn };
  const { clerk, backup, backupOfOwner, node } = await openShared(options).catch((error: unknown) => {
    if (error instanceof DirectoryLockedError && !isLockedElsewhere(error)) {
      error.message =
        `process ${error.pid} has opened ${dataDir} and does not share it; ` +
        "pass shared: true to its openStore, or if it is a server, reach it with --nodes";
    }
    throw error;
  });
  const askOwner = async (): Promise<OwnerStatus | undefined> =>
    (await node.call<OwnerStatus>(`${OWNER_SERVICE}.Status`, [])) ?? undefined;
  return {
    clerk,
    backup,
    backupOfOwner,
    ownerStatus: (limits) =>
      withDeadline(runtime.clock, "status", limits, poll(runtime.clock, { intervalMs: RETRY_MS }, askOwner)),
    describeOutage: () => {
      const { name, trouble } = node.about?.() ?? {};
      return `${name}: ${trouble ?? "its disk may be slow"}`;
    },
    [Symbol.asyncDispose]: () => clerk[Symbol.asyncDispose](),
  };
}

async function checkIsStore(dataDir: string, mayCreate: boolean): Promise<void> {
  const ofNode = [resolve(dataDir), resolve(dataDir, "..")].find(
    (path) => existsSync(join(path, FILE)) && existsSync(join(path, DEFAULT_GROUP)),
  );
  if (ofNode !== undefined && isNodeDirectoryName(ofNode)) {
    throw new WrongDirectoryError(`${dataDir} is inside a data directory; name ${dirname(ofNode)} instead`);
  }
  if (ofNode !== undefined) {
    throw new WrongDirectoryError(
      `the node's files in ${ofNode} lie one level too high; move them to ${join(ofNode, "node-1")}, and name ${ofNode}`,
    );
  }

  const stored = await read(join(dataDir, "node-1"), nodeDisk);
  const stores = storesIn(dataDir);
  const hasOtherNodes = stores.some((path) => basename(path) !== "node-1") || (stored?.nodes.length ?? 1) > 1;
  if (hasOtherNodes || existsSync(join(dataDir, CLUSTER_FILE))) throw memberError(dataDir);
  if (stored !== null || stores.length > 0 || mayCreate) return;

  const deeper = misplacedIn(resolve(dataDir), "node-1");
  const hint = deeper === undefined ? "" : `, such as ${dirname(deeper)}`;
  throw new WrongDirectoryError(`${resolve(dataDir)} holds no store; name the dataDir that your program opens${hint}`);
}
