// The types and names that both sides of a shared store use. A `Link` hides from participant.ts whether this process is
// the owner or a guest.

import type { ClientEnd } from "../../../labrpc/internal.js";
import { Internal, type CallOptions, type Runtime } from "../../../runtime/index.js";
import type { NodeOptions } from "../../node/options.js";
import type { LocalReads } from "../local-reads.js";
import type { OwnerFacts, SharedDirectory } from "./directory.js";

/** The service that an owner offers in the group "node", beside backups. */
export const OWNER_SERVICE = "Owner";
/** The cluster id in the handshakes on an owner's socket. */
export const SOCKET_CLUSTER_ID = "shared-store";

/** The text in `Sharing.limits` for an option that is not set. */
export const DEFAULT_LIMIT = "the default";

/** The reply to `Owner.Status`. */
export interface OwnerStatus {
  readonly historyBytes: number;
  /** Whether the store has nearly reached a default limit that follows the owner's heap. */
  readonly needsLargerHeap: boolean;
}

/** A process opens a shared store with these settings. */
export interface Sharing {
  readonly directory: SharedDirectory;
  /** The timers of this runtime do not keep the process alive. */
  readonly runtime: Runtime;
  /** The options of the node, if this process becomes the owner. */
  readonly node: NodeOptions;
  /** The settings that only the owner applies, by name. */
  readonly limits: Readonly<Record<string, string>>;
  /**
   * Whether the process is a `kvraft` command. A command keeps the store's limits and version, and owns it only while
   * no application does.
   */
  readonly isCommand: boolean;
  readonly warn: (message: string) => void;
}

/** Whether a handle of this thread has a call in flight. Each such call holds the runtime's `ProcessRef`. */
export function hasCallsInFlight({ runtime }: Sharing): boolean {
  return (runtime[Internal.processRef]?.count ?? 0) > 0;
}

/** A connection to the current owner, which may be this process or another. */
export interface Link {
  readonly owner: OwnerFacts;
  /** The services of the store, and those of its node. */
  readonly store: ClientEnd;
  readonly node: ClientEnd;
  /** Present only if this process is the owner. */
  readonly readLocally?: LocalReads["answer"];
  /** Resolves when the link should be closed. An error means that this process has failed as the owner. */
  readonly ended: Promise<Error | undefined>;
  /** Within `limits`, an owner may write a snapshot to shorten the next start. */
  close(limits?: CallOptions): Promise<void>;
}

/** Whether a link leads to a node in this thread, which is then the owner. */
export function isOwnersLink(link: Link): boolean {
  return link.readLocally !== undefined;
}
