// The logs that run into the rules of old cluster versions. 0.13.0 is the last release that could write them.

import { Field, OpKind } from "../../../kvraft/commands.js";
import { KvStore } from "../../../kvraft/internal.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { ShardKind } from "../../../shards/protocol.js";
import { Export } from "../../../shards/server/transfer.js";
import { clusterTag, EntryKind } from "../../../service/entries.js";
import { OLD_RULES } from "../../../service/old/rules.js";
import { outcomeOf, type Build, type Log, type LogRule, type Transcript } from "../transcripts.js";
import type { Writer } from "./old-cluster.js";

interface Script {
  readonly machine?: Log["machine"];
  readonly limits?: { readonly stateBytes?: number; readonly keys?: number; readonly heapBytes?: number };
  /** These commands precede the first version entry. */
  readonly unversioned?: readonly unknown[];
  /** Each element is one request, with one or more commands. */
  readonly requests?: readonly (readonly unknown[])[];
}

const HOUR_MS = 3_600_000;
const MAX_VALUE_BYTES = 100;
const REQUEST_COMMANDS = 1024;

const times = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));
const put = (key: string, value = "v", ...lease: unknown[]) => [OpKind.put, key, value, ...lease];
const putWithTtl = (key: string, lease: number) => [OpKind.putFor, key, "v", lease, HOUR_MS];
const grant = (lease: number) => [OpKind.grant, lease, HOUR_MS];
const deleteRange = (prefix: string) => [OpKind.deleteRange, prefix, "", ""];
const transaction = (...steps: unknown[]) => [OpKind.transaction, [], steps, []];
const tooLarge = put("large", "x".repeat(MAX_VALUE_BYTES + 1));
const item = (resultBytes: number) => Buffer.from(String(resultBytes));
const alone = (...commands: unknown[]) => commands.map((command) => [command]);

/** Returns requests that put this many keys under the prefix. */
function fill(prefix: string, count: number, ...lease: number[]): unknown[][] {
  const puts = times(count, (i) => put(`${prefix}${i}`, "v", ...lease));
  const requests = Math.ceil(count / REQUEST_COMMANDS);
  return times(requests, (i) => puts.slice(i * REQUEST_COMMANDS, (i + 1) * REQUEST_COMMANDS));
}

const LOST_LEASE = alone(putWithTtl("k", 7), transaction([OpKind.append, "k", "+"], tooLarge));

const STAMPED_PUT = put("k", "v", 7, HOUR_MS, [/* term */ 0, /* clockMs */ 1000, /* wallMs */ 1e12]);
const MEMBER = ["store", "group"];
const ENROLL = [ShardKind.enroll, MEMBER, /* shards */ 1, "map"];

/** Returns the command with which a shard arrives whole, from a group at cluster version 6. */
function installWithTtl(): unknown[] {
  const shard = new KvStore();
  shard.apply(STAMPED_PUT as never, { rules: 6, limits: NO_LIMITS });
  const [source, bytes, isLast] = new Export("source", shard.snapshotWith(0)).read(0, 1 << 20, /* isFrozen */ true);
  return [
    ShardKind.install,
    MEMBER,
    /* shard */ 0,
    /* epoch */ 1,
    /* attempt */ 1,
    source,
    /* offset */ 0,
    bytes,
    isLast,
  ];
}

const SCRIPTS: Record<LogRule, Script> = {
  itemsWithoutRevisions: { unversioned: [put("k")] },
  keyVersionsRestart: { unversioned: [put("k"), [OpKind.delete, "k"], put("k")] },
  keysInUtf16Order: { requests: alone(put("\uffff"), put("😀"), [OpKind.deleteRange, "", "", "\ue000"]) },
  shortSnapshots: { requests: alone(put("\uffff")) },
  itemsWithoutBase: { requests: alone(put("k"), [OpKind.delete, "k"], put("k")) },
  unknownRevisionIsZero: {
    unversioned: [put("k")],
    requests: alone([OpKind.transaction, [["k", Field.modified, "=", 0]], [put("zero")], []]),
  },
  appendsRecordWholeText: { requests: alone(put("k"), [OpKind.append, "k", "+"]) },
  eagerRevocation: { requests: [[grant(1)], ...fill("k", 3000, 1), [[OpKind.revoke, 1]]] },
  eagerDetaching: { requests: [...fill("k", 3000), ...alone(putWithTtl("kz", 7), deleteRange("k"))] },
  noDryRun: {
    limits: { keys: 600 },
    requests: [...fill("k", 600), [transaction(put("one too many"), deleteRange("k"), tooLarge)]],
  },
  rollbackLosesLease: { requests: LOST_LEASE },
  staleLeaseIdsStay: { requests: [...LOST_LEASE, ...alone(putWithTtl("k", 7), [OpKind.revoke, 7])] },
  allLeasesAreRenewed: { requests: alone(putWithTtl("k", 7)) },
  plainSizes: { limits: { stateBytes: 2000 }, requests: [times(20, (i) => putWithTtl(`k${i}`, i + 1))] },
  grantCountsAllLeases: { limits: { stateBytes: 2000 }, requests: [times(40, (i) => grant(i + 1))] },
  onlyFrozenShardsDrop: { requests: alone(ENROLL, [ShardKind.drop, MEMBER, /* shard */ 0, /* epoch */ 1]) },
  arrivalsLoseTtlClock: { requests: alone(ENROLL, installWithTtl()) },
  arrivalsLoseDeadlines: { requests: alone(ENROLL, installWithTtl()) },
  unboundedResults: { machine: "callback", requests: [times(12, () => item(1 << 20))] },
  objectSizes: { limits: { heapBytes: 2000 }, requests: fill("k", 40) },
  freeLeaseObjects: {
    limits: { heapBytes: 3000 },
    requests: [...fill("k", 10), times(10, (i) => putWithTtl(`k${i}`, i + 1))],
  },
  unboundedUndoLog: {
    requests: [
      ...times(20, (i) => fill(`${i}/`, 500)).flat(),
      [transaction(...times(20, (i) => deleteRange(`${i}/`)))],
    ],
  },
  ttlsWithoutDeadlines: { requests: alone(STAMPED_PUT) },
  snapshotsWithoutPages: { requests: alone(put("k")) },
  sharedBatchResults: { machine: "callback", requests: [[[item(1), item(2)]]] },
};

/** The log has the last cluster version in which the rule holds. */
function logOf(rule: LogRule, { machine = "store", limits = {}, unversioned = [], requests = [] }: Script): Log {
  const { stateBytes = 0, keys = 0, heapBytes } = limits;
  const historyBytes = 16 << 20;
  const versionEntry = (version: number) => [EntryKind.rules, ...clusterTag(version), 1];
  const beforeSession = [
    ...unversioned,
    versionEntry(Math.max(1, OLD_RULES[rule] - 1)),
    [EntryKind.settings, 0, MAX_VALUE_BYTES, stateBytes, keys, historyBytes, ...(heapBytes ? [heapBytes] : [])],
    [EntryKind.open, "token", /* maxSessions */ 1],
  ];
  const session = beforeSession.length;
  let nextSeq = 1;
  const batchOf = (commands: readonly unknown[]) => {
    const batch = [EntryKind.batch, session, null, nextSeq, commands];
    nextSeq += commands.length;
    return batch;
  };
  const oldEntries = [...beforeSession, ...requests.map(batchOf)];
  return {
    machine,
    oldEntries,
    laterEntries: [versionEntry(6), batchOf([machine === "store" ? put("later") : item(1)])],
  };
}

export async function recordTranscripts({ load }: Writer): Promise<Transcript[]> {
  const modules = ["runtime/index", "shards/server/group-store", "service/internal", "server/mypaxos/callback"];
  const build = Object.assign({}, ...modules.map((name) => load(`./dist/${name}.js`))) as Build;
  const transcripts: Transcript[] = [];
  for (const [rule, script] of Object.entries(SCRIPTS) as [LogRule, Script][]) {
    const log = logOf(rule, script);
    transcripts.push({ rule, ...log, outcome: await outcomeOf(build, structuredClone(log)) });
  }
  return transcripts;
}
