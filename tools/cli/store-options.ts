// Connects the subcommands that read and write keys to their store: a cluster, or with --data-dir an embedded store in
// a local directory. It extends `withClient` and `addActions` of options.ts, which know only clusters.

import type { Command } from "commander";

import { InvalidArgumentError, nonEmpty, setting, sourcesOf } from "../../runtime/index.js";
import { DEFAULT_GROUP } from "../../server/config/settings.js";
import type { KvClient } from "../../server/connect.js";
import type { DirectoryClient } from "../../server/embedded/shared/directory-client.js";
import { readFlags, warn, type Texts } from "./command.js";
import { addActionsOn, clientFlags, readCallFlags, withClient } from "./options.js";
import type { AddAction, ClientContext, ClientUse, Completer } from "./options.js";
import type { Outside } from "./outside.js";

/**
 * Only the flag --data-dir selects a local store. `dataDir` in the environment or in a configuration file is ignored,
 * because on a server it names the directory of a cluster's node.
 */
const directoryFlags = {
  dataDir: setting(nonEmpty, undefined, "<dir>", "use the shared or closed store in this directory, and no cluster"),
};
export const storeFlags = { ...directoryFlags, ...clientFlags };

/** A command's context once it has reached its store: the client, the group and the timeouts for its calls. */
export interface StoreContext extends Omit<ClientContext, "client" | keyof Completer> {
  readonly client: KvClient | DirectoryClient;
}

/** Whether a client belongs to a local directory, and not to a cluster. Only such a client has `ownerStatus`. */
export const isOfDirectory = (client: StoreContext["client"]): client is DirectoryClient => "ownerStatus" in client;

interface StoreUse extends ClientUse {
  /** Whether a directory without a store gets one. */
  readonly mayCreate?: boolean;
  /** Runs before `use`, and before a directory is opened, so that bad input creates no store. */
  readonly checkInput?: () => Promise<void>;
}

/** Like `withClient`, but also takes --data-dir. */
export async function withStore(
  texts: Texts,
  outside: Outside,
  use: (context: StoreContext) => Promise<number>,
  { mayCreate = false, checkInput, ...ofCluster }: StoreUse = {},
): Promise<number> {
  const { dataDir } = readFlags(directoryFlags, texts);
  if (dataDir === undefined) {
    const checkAndUse = async (context: StoreContext): Promise<number> => {
      await checkInput?.();
      return use(context);
    };
    return withClient(texts, outside, checkAndUse, ofCluster);
  }
  const { timeout: _timeout, group: _group, ...connection } = clientFlags;
  const other = sourcesOf(connection).find(({ path }) => texts[path] !== undefined);
  if (other !== undefined) throw new InvalidArgumentError(`give either --data-dir or ${other.flag}, not both`);
  const ofCalls = readCallFlags(texts, outside);
  if (ofCalls.group !== DEFAULT_GROUP) {
    throw new InvalidArgumentError(`--data-dir opens only the group "${DEFAULT_GROUP}"; leave out --group`);
  }
  await checkInput?.();

  // A command that calls a cluster must not pay for loading the code of a whole node, so it is imported only here.
  const { openDirectory } = await import("../../server/embedded/shared/directory-client.js");
  const { LoadingBar } = await import("./loading-bar.js");
  const bar = new LoadingBar(dataDir, outside);
  const client = await bar.whileOpening(
    openDirectory({ dataDir, mayCreate, warn: (message) => warn(outside, message) }),
  );
  try {
    // The default timeout is meant for a call, and not for the load by another process.
    if (texts["timeout"] === undefined) await bar.untilLoaded();
    return await use({ ...ofCalls, client });
  } finally {
    await bar.whileClosing(client[Symbol.asyncDispose]());
  }
}

/**
 * Returns a function that adds commands which call a store and print the result. `no` prints the text of a negative
 * result, such as "no key". `addsKeys` gets a command's parsed arguments, and says whether it may add keys. Only such a
 * command creates a store in a directory that has none.
 */
export function addStoreActions(
  program: Command,
  outside: Outside,
  no: (text: string) => void,
  addsKeys: (args: never) => boolean = () => false,
): AddAction<StoreContext> {
  return addActionsOn(program, outside, no, {
    flags: storeFlags,
    reach: (texts, use, options, args) =>
      withStore(texts, outside, use, { ...options, mayCreate: addsKeys(args as never) }),
  });
}
