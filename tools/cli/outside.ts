// The boundary between the subcommands of `kvraft` and their process: the environment and streams (`Outside`), the exit
// codes, and the conversion of an error to a message and an exit code.

import { KvraftError, visible, visibleLines, type Runtime } from "../../runtime/index.js";
import type { Environment } from "../../server/config/sources.js";
import { jsonLogger } from "./json-logger.js";
import { lossy, nonBlocking, writeFully } from "./output.js";

/** A command's access to its process: environment, standard streams and exit code. Tests pass their own. */
export interface Outside {
  readonly environment: Environment;
  readonly out: (text: string) => void;
  /** Writes bytes to standard output unchanged. */
  readonly outBytes: (bytes: Uint8Array) => void;
  readonly err: (text: string) => void;
  /** Streams standard input. */
  readonly input: () => AsyncIterable<Uint8Array>;
  /** Whether `out` writes to a terminal. */
  readonly isTerminal: boolean;
  readonly setExitCode: (code: number) => void;
  /** The command that was typed, if it is known. Only this one is added to the program. */
  readonly called?: string;
  /** The clock and randomness of a command's client. Default: the real ones. */
  readonly runtime?: Runtime;
}

export const processOutside: Outside = {
  environment: process.env,
  out: (text) => writeFully(process.stdout, text),
  outBytes: (bytes) => writeFully(process.stdout, bytes),
  err: (text) => void process.stderr.write(text),
  input: () => process.stdin,
  isTerminal: process.stdout.isTTY,
  setExitCode: (code) => {
    process.exitCode = code;
  },
};

/**
 * Returns the `Outside` for the commands that run kvraft nodes. A node must outlive the reader of its log, so it drops
 * lines that are not read.
 */
export function nodeOutside(): Outside & { readonly hasBacklog: () => boolean } {
  const out = nonBlocking(process.stdout);
  const err = nonBlocking(process.stderr);
  const notice = (dropped: number): string => {
    let line = "";
    jsonLogger("warn", {}, (text) => (line = text)).warn({ dropped }, "lines were dropped because the reader stalled");
    return line;
  };
  return {
    ...processOutside,
    out: lossy(out, notice),
    err: lossy(err, notice),
    hasBacklog: () => out.writableLength + err.writableLength > 0,
  };
}

/** The exit codes of the commands. */
export const Exit = {
  ok: 0,
  /** The command ran and has a negative result: key not found, comparison failed, or a node is down. */
  no: 1,
  /** The command line or the configuration is invalid. */
  usage: 2,
  /** The cluster did not reply in time. The message says whether a write may have been applied. */
  unavailable: 3,
  /** A node refused the client or the request, for example for a wrong cluster id, secret or certificate. */
  refused: 4,
  /** This node cannot run because of its data directory, disk or port. */
  node: 5,
  /** The command succeeded, but its output could not be written. */
  output: 6,
  /** This node was removed from the cluster. A supervisor should not restart it. */
  removed: 7,
  /** The data does not fit into the heap. A supervisor should not restart the node with the same one. */
  heap: 8,
  /** An unexpected error in kvraft itself. */
  bug: 70,
} as const;

export const EXIT_CODES_HELP = `
Exit codes:
  0  success
  1  negative result (key not found, comparison failed, node down, no leader)
  2  invalid command line or configuration
  3  the cluster did not reply in time; the message says whether a write may have been applied
  4  a node refused the connection or the request
  5  this node cannot run because of its data directory, disk or port
  6  the command succeeded, but its output could not be written
  7  this node was removed from the cluster
  8  the data does not fit into the heap; raise --max-old-space-size in NODE_OPTIONS`;

/** The exit code for each error code. Only an error that is not listed here counts as a bug. */
export const EXIT_OF: Readonly<Record<string, number>> = {
  CONFIG: Exit.usage,
  INVALID_ARGUMENT: Exit.usage,
  UNSAFE_BIND: Exit.usage,
  TIMEOUT: Exit.unavailable,
  UNAVAILABLE: Exit.unavailable,
  ABORTED: Exit.unavailable,
  COMPACTED: Exit.no,
  LOCK_LOST: Exit.unavailable,
  NOT_TEXT: Exit.no,
  READ_TOO_LARGE: Exit.refused,
  STORE_FULL: Exit.refused,
  TOO_MANY_WATCHES: Exit.refused,
  VALUE_TOO_LARGE: Exit.refused,
  DISCONNECTED: Exit.unavailable,
  REFUSED: Exit.refused,
  NOT_PERMITTED: Exit.refused,
  NO_SUCH_USER: Exit.no,
  NO_USERS: Exit.refused,
  VERSION_TOO_LOW: Exit.refused,
  NO_SUCH_MEMBER: Exit.refused,
  MEMBER_EXISTS: Exit.refused,
  TOO_MANY_MEMBERS: Exit.refused,
  NO_MAJORITY: Exit.refused,
  NODE_UNREACHABLE: Exit.refused,
  NODE_MISMATCH: Exit.refused,
  NODE_NOT_JOINING: Exit.refused,
  NODE_TOO_SMALL: Exit.refused,
  SUPERSEDED: Exit.refused,
  HEAP_TOO_SMALL: Exit.heap,
  REMOVED: Exit.removed,
  NOT_A_MEMBER: Exit.node,
  CLUSTER_RESTORED: Exit.node,
  BUSY: Exit.unavailable,
  NOT_LEADER: Exit.refused,
  TRANSFER_FAILED: Exit.refused,
  SESSION_EXPIRED: Exit.refused,
  UNKNOWN_SERVICE: Exit.refused,
  LISTEN_FAILED: Exit.node,
  DIRECTORY_LOCKED: Exit.node,
  WRONG_DIRECTORY: Exit.node,
  FILES_GONE: Exit.node,
  DATA_LOST: Exit.node,
  CORRUPT_LOG: Exit.node,
  FORMAT_TOO_NEW: Exit.node,
  DISK_FULL: Exit.node,
  DISK_FAILED: Exit.node,
  STORAGE_FAILED: Exit.node,
  STATE_MACHINE: Exit.node,
  CLOSE_TIMEOUT: Exit.node,
  CROSS_FOLDER: Exit.usage,
  SHARDED: Exit.usage,
  NOT_SHARDED: Exit.refused,
  ALREADY_SHARDED: Exit.refused,
  GROUP_IN_USE: Exit.refused,
  MOVE_BLOCKED: Exit.refused,
  GROUP_LEFT: Exit.unavailable,
  NOT_A_BACKUP: Exit.usage,
  BACKUP_TRUNCATED: Exit.node,
  BACKUP_DAMAGED: Exit.node,
  BACKUP_TOO_NEW: Exit.node,
  BACKUP_INCOMPLETE: Exit.node,
  BACKUP_UNSUPPORTED: Exit.refused,
  BACKUP_INTERRUPTED: Exit.unavailable,
  OUTPUT_FAILED: Exit.output,
  NOT_JSON: Exit.no,
  NOT_INTEGER: Exit.no,
  OVERFLOW: Exit.no,
  OUT_OF_BOUNDS: Exit.no,
  LEASE_ENDED: Exit.no,
  TASK_FAILED: Exit.no,
  ENCODE: Exit.usage,
  BAD_METHOD: Exit.usage,
  STOPPED: Exit.unavailable,
  CLOSED: Exit.unavailable,
  KILLED: Exit.unavailable,
  LEADERSHIP_LOST: Exit.unavailable,
  MEMBERS_BUSY: Exit.unavailable,
  UNKNOWN_METHOD: Exit.refused,
  HANDLER_FAILED: Exit.refused,
  BAD_REPLY: Exit.refused,
  ETCD: Exit.refused,
  CLOCK_SKEW: Exit.node,
};

/** Only a message that quotes a huge input is longer than this. */
const MAX_MESSAGE_LENGTH = 5000;
const KEPT_LENGTH = 200;

/** Cuts the middle out of a huge message. Its beginning names the input, and its end says what to do. */
function shortened(message: string): string {
  if (message.length <= MAX_MESSAGE_LENGTH) return message;
  return `${message.slice(0, KEPT_LENGTH)} ... ${message.slice(-KEPT_LENGTH)}`;
}

/**
 * Runs a command. A KvraftError is printed, as JSON with `json`, and sets the exit code. Other errors are bugs and are
 * rethrown.
 */
export async function run(outside: Outside, json: boolean, command: () => Promise<number>): Promise<void> {
  try {
    outside.setExitCode(await command());
  } catch (error) {
    if (!(error instanceof KvraftError)) throw error;
    const { code } = error;
    const message = shortened(error.message);
    const maybeApplied = (error as { maybeApplied?: boolean }).maybeApplied ?? false;
    if (json) {
      outside.out(visible(`${JSON.stringify({ error: { code, message, maybeApplied } })}\n`));
    } else {
      // A message may quote users' text, so it gets several lines only if the error lists them.
      const { lines = [message] } = error as { lines?: readonly string[] };
      outside.err(
        `kvraft: ${visibleLines(lines)}${maybeApplied ? "; the operation may still have been applied" : ""} [${code}]\n`,
      );
    }
    outside.setExitCode(EXIT_OF[code] ?? Exit.bug);
  }
}

/**
 * The variable that tells a supervised node to hold writes until it is part of a sharded store. It is not a setting.
 */
export const AWAITS_SHARDS = "_KVRAFT_AWAITS_SHARDS";
/** The variable that tells a supervised node that its configuration file follows the members. It is not a setting. */
export const MANAGED = "_KVRAFT_MANAGED";
