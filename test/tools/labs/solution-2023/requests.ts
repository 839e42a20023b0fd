// The code of 3A that both 4A and 4B need: numbered requests, and waiting for a log entry.

import type { ApplyMsg, Raft, Runtime } from "../../../../tools/labs/index.js";

export interface Numbered {
  clerk: number;
  request: number;
}

/** Returns a function that adds one clerk's id and its next request number to an operation. */
export function numbering({ random }: Runtime): <Op>(op: Op) => Op & Numbered {
  const clerk = random.int(1, 2 ** 48);
  let request = 0;
  return (op) => ({ ...op, clerk, request: ++request });
}

export class Waiters<Reply> {
  readonly waiting = new Map<number, (term: number, reply: Reply) => void>();
  readonly raft: Raft;
  readonly runtime: Runtime;

  constructor(raft: Raft, runtime: Runtime) {
    this.raft = raft;
    this.runtime = runtime;
  }

  /** Returns the reply to `command`, or null if this server does not lead or has not applied it in time. */
  async submit(command: unknown): Promise<Reply | null> {
    const { index, term, isLeader } = this.raft.start(command);
    if (!isLeader) return null;
    const applied = new Promise<Reply | null>((resolve) =>
      this.waiting.set(index, (appliedTerm, reply) => resolve(appliedTerm === term ? reply : null)),
    );
    return (await Promise.race([applied, this.runtime.clock.sleep(500)])) ?? null;
  }

  applied({ index, term }: ApplyMsg, reply: Reply): void {
    this.waiting.get(index)?.(term, reply);
    this.waiting.delete(index);
  }
}
