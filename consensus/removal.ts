// How a server learns that it was removed. The leader drops it at once, so it does not find that in its own log, and notices
// only that no leader calls. While that lasts, it asks the members that it knows for their committed list.
import { isCount } from "../runtime/index.js";
import { packMembers, unpackMembers, type MemberList, type ReplicaState } from "./core/index.js";
import type { MemberCalls } from "./member-calls.js";
import type { MemberEnds } from "./member-ends.js";

export const MEMBERS_METHOD = "Members";

/** The reply to `MEMBERS_METHOD`: the commit index and the list that holds there, or no list if it has never changed. */
export function reportMembers({ commitIndex, memberHistory }: ReplicaState): readonly unknown[] {
  const list = memberHistory.at(commitIndex);
  return list.generation === 0 ? [commitIndex] : [commitIndex, packMembers(list)];
}

export class RemovalPoll {
  readonly #state: ReplicaState;
  readonly #ends: MemberEnds;
  readonly #method: string;
  readonly #intervalMs: number;
  readonly #calls: MemberCalls;
  #nextAt = -Infinity;

  constructor(state: ReplicaState, ends: MemberEnds, service: string, intervalMs: number, calls: MemberCalls) {
    this.#state = state;
    this.#ends = ends;
    this.#method = `${service}.${MEMBERS_METHOD}`;
    this.#intervalMs = intervalMs;
    this.#calls = calls;
  }

  /** Call it whenever a timer of the core has fired. */
  tick(now: number): void {
    const { leader, me, members } = this.#state;
    // The labs count messages, and their members never change.
    if (leader !== null || now < this.#nextAt || !(this.#ends.isOpen || members.list.generation > 0)) return;
    this.#nextAt = now + this.#intervalMs;
    for (const { id } of members.list.members) if (id !== me) void this.#ask(id);
  }

  async #ask(id: number): Promise<void> {
    let report: readonly [MemberList, number];
    try {
      const reply = await this.#ends.get(id)?.call(this.#method, []);
      if (!Array.isArray(reply) || reply.length < 2) return;
      const [commitIndex, members] = reply as unknown[];
      if (!isCount(commitIndex)) return;
      report = [unpackMembers(members), commitIndex];
    } catch {
      // A server of cluster version 1 lacks the method, and a malformed reply counts as a lost one.
      return;
    }
    this.#calls.hear(...report);
  }
}
