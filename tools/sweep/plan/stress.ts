// The `heavy` scenario: a variant of a plan with large values and scarce resources.

import { forkRandom, type Random } from "../../../runtime/index.js";
import { chance, pick } from "./random.js";
import { MARK, type ClientPlan, type Operation } from "./load.js";
import type { Plan } from "./plan.js";

const KB = 1024;
const MB = KB * KB;
const LARGEST = 8 * MB;

/** Bytes that a link carries in a millisecond at one Mbit/s. */
const MBIT = 125;

/**
 * The choices for the total bytes of a run's large values. Only a few runs get the largest values, because those are
 * slow.
 */
const TOTALS = [...Array<number>(20).fill(64 * KB), ...Array<number>(10).fill(256 * KB), MB, 2 * MB, 16 * MB];

/** Time that the slowest link, or disk, needs for all values of a run. */
const MOST_MS = 2000;
/**
 * A run fails if its operations exceed a deadline, `livenessMs`. That deadline allows for this many transfers of each
 * value, because clients resend a slow request and read the value back.
 */
const CROSSINGS = 10;

/**
 * Returns how much longer a plan takes if a node forwards all calls to the leader. Each value then crosses a second
 * slow link.
 */
export function forwardingMs({ clients, network }: Plan): number {
  const total = clients.flatMap(({ operations }) => operations).reduce((sum, { bytes = 0 }) => sum + bytes, 0);
  return Math.ceil((CROSSINGS * total) / (network.bytesPerMs ?? Infinity));
}

/** Adds resource limits to a plan: large values, slow links, disks and CPUs, and distant servers. */
export function addStress(random: Random, plan: Plan): Plan {
  const total = pick(random, TOTALS);
  const linkSpeed = generateSpeed(forkRandom(random, "links"), total, [1, 10, 100]);
  const diskSpeed = generateSpeed(forkRandom(random, "disks"), total, [100, 800]);
  const delayMs = chance(random, 0.4) ? random.int(25, 100) : 0;
  const isEveryoneFar = chance(random, 0.3);
  const { disk, limits, network } = plan;
  const sizes = generateSizes(random, plan, total, delayMs > 0 ? 32 : 256);
  const [minMs, maxMs] = network.delayMs;
  const processor = { bytesPerMs: pick(random, [50, 200]) * KB, entryMs: pick(random, [0.01, 0.1]) };
  // The CPU time to receive the largest value and forward it.
  const busyMs = total < MB ? 0 : Math.ceil((4 * Math.min(total, LARGEST)) / processor.bytesPerMs);
  return {
    ...plan,
    ...sizes,
    raft: stretch(sizes.raft, 4 * delayMs + busyMs),
    clients: generateBytes(forkRandom(random, "values"), plan.clients, total),
    disk: { ...disk, ...(diskSpeed < Infinity && { bytesPerMs: diskSpeed }) },
    network: {
      ...network,
      ...(linkSpeed < Infinity && { bytesPerMs: linkSpeed }),
      ...(isEveryoneFar && { delayMs: [minMs + delayMs, maxMs + delayMs] }),
    },
    ...(delayMs > 0 && !isEveryoneFar && { far: [{ server: random.int(0, plan.servers - 1), delayMs }] }),
    processor,
    // `firstAnswerMs`, the deadline for the first reply after the faults end, is omitted, because slow messages delay
    // the recovery too. An operation and the opening of its session take two round trips each, which makes 8 delays.
    limits: {
      livenessMs:
        limits.livenessMs +
        CROSSINGS * MOST_MS +
        8 * delayMs * Math.max(...plan.clients.map((one) => one.operations.length)),
      eventsPerSecond: limits.eventsPerSecond,
    },
  };
}

/**
 * Stretches the timeouts, so that an election timeout exceeds a few round trips plus the leader's busy time, and
 * heartbeats do not pile up.
 */
function stretch(raft: Plan["raft"], byMs: number): Plan["raft"] {
  const { electionTimeoutMinMs = 0, electionTimeoutMaxMs = 0 } = raft;
  return {
    ...raft,
    electionTimeoutMinMs: electionTimeoutMinMs + byMs,
    electionTimeoutMaxMs: electionTimeoutMaxMs + 2 * byMs,
  };
}

function generateSpeed(random: Random, total: number, mbits: readonly number[]): number {
  return chance(random, 0.5) ? Infinity : Math.max(pick(random, mbits) * MBIT, Math.ceil(total / MOST_MS));
}

/**
 * Generates window, chunk and log sizes that suit large values, which the usual sizes would split into thousands of
 * chunks.
 */
function generateSizes(
  random: Random,
  { kv, raft, storage }: Plan,
  total: number,
  mostChunks: number,
): Pick<Plan, "kv" | "raft" | "storage"> {
  const maxRaftState = pick(random, [-1, Math.ceil(total / 4), total]);
  return {
    kv: { ...kv, maxRaftState, ...(chance(random, 0.3) && { maxPendingBytes: Math.ceil(total / 4) }) },
    raft: {
      ...raft,
      // Paxos uses these options too. Its phase 1 replies can be large, and after a successful pre-vote a proposer can
      // afford to wait for them.
      preVote: true,
      // A slow message must not be treated as lost.
      lossyNetwork: false,
      maxInflightBytes: pick(random, [64 * KB, MB]),
      maxAppendBytes: pick(random, [4 * KB, 256 * KB]),
      snapshotChunkBytes: Math.max(pick(random, [4 * KB, 64 * KB]), Math.ceil(total / mostChunks)),
    },
    storage: { ...storage, segmentBytes: pick(random, [16 * KB, MB]), recordBytes: MB },
  };
}

/**
 * Generates value sizes: mostly small, sometimes large, and one of the largest if the total allows it. Large appends
 * become puts, because the growing value would be read again and again.
 */
function generateBytes(random: Random, clients: readonly ClientPlan[], total: number): ClientPlan[] {
  let left = total;
  // False until the run has its one value of the largest size. A small total needs no such value.
  let hasLargest = total <= LARGEST;
  const generate = (operation: Operation): Operation => {
    const luck = random.next();
    const extent = random.next();
    // Only a string that the client writes ends with `MARK`. Other operations get no size.
    if (luck < 0.6 || !operation.value.endsWith(MARK)) return operation;
    const generated = hasLargest ? 16 * (LARGEST / 16) ** extent : (LARGEST * (1 + extent)) / 2;
    const bytes = Math.min(left, Math.round(generated));
    if (bytes < 16 || !["put", "append", "putIf"].includes(operation.kind)) return operation;
    hasLargest = true;
    left -= bytes;
    return { ...operation, bytes, ...(bytes > 64 * KB && operation.kind === "append" && { kind: "put" }) };
  };
  return clients.map((client) => ({ ...client, operations: client.operations.map(generate) }));
}
