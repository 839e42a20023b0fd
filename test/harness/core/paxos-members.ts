import { EntryType, type Member } from "../../../consensus/index.js";
import { text } from "./core-messages.js";
import { PaxosCluster, type PaxosClusterOptions } from "./paxos-cluster.js";

/** A cluster of Paxos cores whose members change. */
export class ChangingCluster extends PaxosCluster {
  #generation = 0;

  /**
   * Returns `size` servers, of which the first `founders` are members and the others wait to be added. Server 0 leads.
   */
  static founded(founders: number, size: number, options: PaxosClusterOptions = {}): ChangingCluster {
    return new ChangingCluster(size, { ...options, founders }).begin();
  }

  /** Asks leader `n` to change the members. Nothing is delivered. */
  change(n: number, voters: readonly number[], learners: readonly number[] = []): void {
    const memberOf = (id: number): Member => ({
      id,
      incarnation: "",
      address: `host${id}`,
      isVoter: voters.includes(id),
    });
    const next = { generation: ++this.#generation, members: [...voters, ...learners].map(memberOf) };
    this.act(n, (core) => {
      if (!core.changeMembers(this.now, next)) throw new Error(`server ${n} does not lead`);
      core.flush(this.now);
    });
  }

  /** Delivers the messages between leader `n` and `others`, and one more heartbeat. All other messages are lost. */
  settle(n: number, ...others: number[]): void {
    this.carry(n, ...others);
    this.tick(n);
    this.carry(n, ...others);
    this.drop();
  }

  /** The voters in effect on server `n`. */
  voters(n: number): readonly number[] {
    return this.core(n).state.members.ids;
  }

  /** The commands that server `n` has committed after its snapshot, without no-ops and members. */
  commands(n: number): string[] {
    const { commitIndex, log } = this.core(n).state;
    const votes = log.votesFrom(1, commitIndex, Infinity);
    return votes.filter(({ entry }) => entry.type === EntryType.command).map(({ entry }) => text(entry.data));
  }
}
