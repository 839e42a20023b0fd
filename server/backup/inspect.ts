import { createHash } from "node:crypto";

import {
  checkOptions,
  CALL_OPTIONS,
  realRuntime,
  within,
  withDeadline,
  type CallOptions,
} from "../../runtime/index.js";
import {
  chunksOf,
  readBackup,
  type BackupBytes,
  type BackupGroup,
  type BackupHeader,
  type GroupKind,
} from "./format.js";
import { replayStore, replaySystem } from "./restore-groups.js";

/** The contents of one group of a backup, as a restore would find them. */
export interface InspectedGroup {
  readonly name: string;
  readonly kind: GroupKind;
  /** The last log index that the backup covers. */
  readonly lastIndex: number;
  readonly snapshotBytes: number;
  /** The number of log entries behind the snapshot. */
  readonly entries: number;
  /** Null unless it is a key/value group. `lastRunMs` is the start of the last period that a job of `every` completed. */
  readonly store: {
    readonly keys: number;
    readonly leases: number;
    readonly revision: number;
    readonly jobs: readonly { readonly name: string; readonly lastRunMs: number }[];
  } | null;
}

/** The result of `inspectBackup`. */
export interface BackupInspection extends Omit<BackupHeader, "groups"> {
  /** The size of the file, and its SHA-256 in hex, as `sha256sum` prints it. */
  readonly bytes: number;
  readonly sha256: string;
  readonly groups: readonly InspectedGroup[];
  readonly users: readonly string[];
}

/**
 * Checks a backup and describes it. It loads the stores and the users as a restore does, so it needs as much memory.
 * @throws BackupFileError, TimeoutError, AbortError
 * @example
 * const { createdAtMs, groups } = await inspectBackup(createReadStream("kvraft.backup"));
 */
export async function inspectBackup(backup: BackupBytes, options: CallOptions = {}): Promise<BackupInspection> {
  checkOptions("inspectBackup", options, CALL_OPTIONS);
  const { clock } = realRuntime();
  return within(clock, "inspectBackup", options, (limits) =>
    withDeadline(clock, "inspectBackup", limits, inspect(backup, limits.signal), (limit) => limit(false)),
  );
}

async function inspect(backup: BackupBytes, signal: AbortSignal | undefined): Promise<BackupInspection> {
  const hash = createHash("sha256");
  let bytes = 0;
  async function* hashed(): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunksOf(backup)) {
      signal?.throwIfAborted();
      hash.update(chunk);
      bytes += chunk.length;
      yield chunk;
    }
  }
  const found = await readBackup(hashed());
  const groups: InspectedGroup[] = [];
  for (const group of found.groups) groups.push(await inspectGroup(group));
  const system = found.groups.find(({ kind }) => kind === "system");
  const users = system === undefined ? [] : (await replaySystem(system)).users;
  return { ...found.header, bytes, sha256: hash.digest("hex"), groups, users };
}

async function inspectGroup(group: BackupGroup): Promise<InspectedGroup> {
  const { name, kind, index, snapshot, entries } = group;
  const sizes = { lastIndex: index + entries.length, snapshotBytes: snapshot?.length ?? 0, entries: entries.length };
  if (kind !== "kv") return { name, kind, ...sizes, store: null };
  const { keys, leases, revision, jobs } = await replayStore(group);
  return { name, kind, ...sizes, store: { keys, leases, revision, jobs } };
}
