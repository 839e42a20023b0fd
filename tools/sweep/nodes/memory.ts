// Gives simulated nodes the heap sizes that their run prescribes, and checks each leader's limits against the formula
// in docs/reference/limits.md.

import type { Runtime } from "../../../runtime/index.js";
import type { KvNode } from "../../../server/internal.js";

const MIB = 1 << 20;
const MEMORY_PER_HEAP = 4;
const POLL_MS = 250;
/** A leader with a working majority has this many polls to hear the voters and to log the limits. */
const MAX_POLLS = 16;

type Heaps = readonly number[] | undefined;

const heapOf = (heapsMib: Heaps, id: number): number => (heapsMib?.[id % heapsMib.length] ?? Infinity) * MIB;

/** Returns the fields that tell a node's runtime of its memory. */
export function memoryOfNode(heapsMib: Heaps, id: number): Pick<Runtime, "heapBytes" | "memoryBytes"> {
  const heapBytes = heapOf(heapsMib, id);
  return heapBytes === Infinity ? {} : { heapBytes, memoryBytes: MEMORY_PER_HEAP * heapBytes };
}

/**
 * Calls `fail` if the node keeps leading under limits that it or a majority cannot hold. `clock` must stop with its
 * process.
 */
export function watchLimits(node: KvNode, heapsMib: Heaps, { clock }: Runtime, fail: (message: string) => void): void {
  if (heapsMib === undefined) return;
  let last: string | null = null;
  let polls = 0;
  const poll = (): void => {
    const problem = limitProblem(node, heapsMib);
    polls = problem === last ? polls + 1 : 0;
    last = problem;
    if (problem !== null && polls >= MAX_POLLS) {
      fail(problem);
    } else {
      clock.setTimeout(poll, POLL_MS);
    }
  };
  clock.setTimeout(poll, POLL_MS);
}

function limitProblem(node: KvNode, heapsMib: Heaps): string | null {
  const { isLeader, raft, service } = node.groupOf("kv");
  const { heapBytes } = service.state.limits;
  // A `maxStateBytes` replaces the limit on the heap.
  if (!isLeader || heapBytes === undefined) return null;
  const { term, members: voters, followers } = raft.status();
  const isWorking = followers.filter(({ active, isVoter }) => active && isVoter).length + 1 > voters.length / 2;
  if (!isWorking || service.rsm.isRestoring || !service.isCaughtUp) return null;

  const stores = Object.values(node.status().groups).filter(({ kind }) => kind === "kv").length;
  // The voters whose heap is large enough for the limit: after 32 MiB, a third of the heap is shared by the stores.
  const holders = voters.filter((id) => (heapOf(heapsMib, id) - 32 * MIB) / 3 / stores >= heapBytes);
  if (holders.includes(node.id) && holders.length > voters.length / 2) return null;
  // A leader whose entries are stuck cannot change the limits.
  if (service.rsm.pending.entries > 0 || !raft.status().isSettled) return null;
  const limit = `node ${node.id} leads term ${term} with a limit of ${heapBytes} bytes of heap`;
  return `${limit}, which of the voters [${voters.join()}] only [${holders.join()}] can hold`;
}
