// Makes the membership changes of a simulated run on whole nodes. It has only what a human operator has: the client's
// `members` calls, and the machines' power switches. It makes one call at a time, and repeats it until the cluster has
// accepted or refused it. The chaos phase is the part of the run in which faults strike.

import { forkRandom } from "../../../runtime/index.js";
import { CLIENT_WAITS_MS, type MemberChange } from "../plan/members.js";
import type { CorePlan } from "../plan/plan.js";
import type { KvMachine } from "./machine.js";
import { finalCore, POLL_MS, MOST_INCARNATIONS, type OperatedCluster, type Operator } from "./operator.js";
import type { MemberCommands, MembersReport, Program } from "./program.js";

/** The pause before a call is repeated. */
const RETRY_MS = 100;
/** The error codes after which the cluster may accept the same change later. */
const PASSING = new Set(["NODE_UNREACHABLE", "NODE_TOO_SMALL", "NO_MAJORITY", "UNAVAILABLE", "TIMEOUT"]);
/** The error codes of a change that does not fit the members. */
const UNFIT = new Set(["NO_SUCH_MEMBER", "MEMBER_EXISTS", "NODE_NOT_JOINING"]);
/** The host number of the operator's machine, which is above those of all clients. */
const CLIENT = 9999;

interface CallRules {
  /** The machine that the call adds. A node must run on it. */
  readonly joiner?: KvMachine;
  /** If true, the run cannot finish without the change. */
  readonly isNeeded?: boolean;
  /** Further error codes at which the operator gives the change up. */
  readonly final?: readonly string[];
}

function connectOperator(sim: OperatedCluster, program: Program): MemberCommands {
  const runtime = { clock: sim.clock, random: forkRandom(sim.runtime.random, "operator") };
  return program.makeCommands(sim.cluster.client(CLIENT), runtime);
}

/**
 * Runs the `member replace` command that a waiting node asks for in its log messages. A node can wait to be added even
 * in a plan with fixed members. That happens if the node was replaced before, and then crashes early in its next start
 * with `replaceLostData`.
 */
export async function replaceWaitingNode(sim: OperatedCluster, program: Program, server: number): Promise<void> {
  const commands = connectOperator(sim, program);
  try {
    await commands.replace(server, server);
  } catch (error) {
    const { code = "" } = error as { code?: string };
    // The node's own request may have arrived after all.
    if (!PASSING.has(code) && code !== "NODE_NOT_JOINING") throw error;
  } finally {
    await commands.close();
  }
  await sim.clock.sleep(RETRY_MS);
}

export class NodeOperator implements Operator {
  readonly #sim: OperatedCluster;
  readonly #commands: MemberCommands;
  /** Resolves when the last requested change has been accepted or given up. */
  #queue: Promise<void> = Promise.resolve();
  /** The incarnations (a server on one disk) whose removal the cluster has accepted, and whose disks are intact. */
  readonly #removed = new Set<string>();
  #incarnations: number;
  #isOver = false;
  /** The condition that the operator waits for. A violation quotes it. */
  #state = "";

  constructor(sim: OperatedCluster, program: Program) {
    this.#sim = sim;
    this.#incarnations = sim.plan.servers;
    this.#commands = connectOperator(sim, program);
    sim.interventions.onChange = (change) => this.request(change);
  }

  /** Nodes keep the desired members in their system group. */
  desiredAt(): null {
    return null;
  }

  /**
   * Permits no loss of files. A node that loses files asks for its own replacement, and the plans with fixed members
   * test that.
   */
  permitLoss(): boolean {
    return false;
  }

  request(change: MemberChange): void {
    if (this.#isOver) return;
    this.#queue = this.#queue.then(() => this.#make(change)).catch((error) => this.#sim.failBy("the operator", error));
  }

  async #make(change: MemberChange): Promise<void> {
    const { cluster, hub } = this.#sim;
    const commands = this.#commands;
    const machine = change.server === null ? this.#sim.leader() : cluster.machine(change.server);
    if (machine === null || this.#isOver) return;
    const { number: server, incarnation } = machine;
    let isMade: boolean;
    if (change.type === "add") {
      isMade = await this.#call(() => commands.add(server, change.isVoter), { joiner: machine });
    } else if (change.type === "remove") {
      isMade = await this.#call(() => commands.remove(server), { final: ["NO_MAJORITY"] });
      if (isMade) this.#removed.add(incarnation);
    } else {
      // A "replace" hands the member's place to the server `by`. A "wipe" replaces it by itself, on an empty disk.
      const by = change.type === "replace" ? change.by : server;
      const isLost = (change.type === "wipe" || change.isDead) && (await this.#destroy(machine, by));
      if (change.type === "wipe" && !isLost) return;
      if (change.type === "wipe") await this.#sim.clock.sleep(change.forMs);
      isMade = await this.#call(() => commands.replace(server, by), { joiner: cluster.machine(by), isNeeded: isLost });
      if (isLost) {
        await this.#rest(true);
      } else if (isMade && by !== server) {
        this.#removed.add(incarnation);
      }
    }
    if (isMade) hub.emit("changeRequested", { change: { ...change, server } });
  }

  /** Gives a machine whose node has died or left a new disk. */
  #renew(machine: KvMachine): void {
    if (machine.isRetired && this.#incarnations++ < MOST_INCARNATIONS) machine.wipe();
  }

  /** Starts the members that exited just as their removal was undone, as docs/operate/members.md advises. */
  #restartReadded(members: MembersReport["members"]): void {
    for (const { id, incarnation } of members) {
      const machine = this.#sim.cluster.machine(id);
      if (!machine.isRetired || machine.incarnation !== incarnation || !this.#removed.has(incarnation)) continue;
      machine.isRetired = false;
      machine.start();
    }
  }

  /**
   * Destroys a member's machine once no change is in flight. Returns false if the cluster could not replace it.
   */
  async #destroy(machine: KvMachine, by: number): Promise<boolean> {
    const members = await this.#rest(false);
    const has = (server: number): boolean => members.some(({ id }) => id === server);
    const isSpared = has(machine.number) && members.filter(({ isVoter }) => isVoter).length > 2;
    if (!isSpared || (by !== machine.number && has(by)) || this.#incarnations >= MOST_INCARNATIONS) return false;
    // A successor that has left, and does not know it yet, could not be added.
    if (by !== machine.number && !this.#sim.cluster.machine(by).isRetired && !this.#commands.isWaiting(by)) {
      return false;
    }
    machine.crash(true, "lost disk");
    machine.isRetired = true;
    this.#removed.delete(machine.incarnation);
    return true;
  }

  /**
   * Returns whether the cluster has accepted a call. After the chaos phase, it repeats a call only if the run needs it,
   * or an earlier attempt may have been applied.
   */
  async #call(call: () => Promise<unknown>, { joiner, isNeeded = false, final = [] }: CallRules): Promise<boolean> {
    let isInDoubt = false;
    while (this.#goesOn(isNeeded || isInDoubt)) {
      // A node that was removed earlier may learn of that, and exit, between two attempts.
      if (joiner !== undefined) this.#renew(joiner);
      if (joiner?.isRetired === true && !isNeeded) return false;
      try {
        await call();
        return true;
      } catch (error) {
        const {
          code = "",
          message,
          maybeApplied,
        } = error as { code?: string; message: string; maybeApplied?: boolean };
        isInDoubt ||= maybeApplied === true;
        if (!isNeeded && (UNFIT.has(code) || final.includes(code))) return false;
        if (!PASSING.has(code)) throw error;
        this.#state = message;
      }
      await this.#sim.clock.sleep(RETRY_MS);
    }
    return false;
  }

  /**
   * Waits until all Raft groups on all nodes have the desired members. Unless `isNeeded`, it gives up when the chaos
   * phase ends, and returns no members.
   */
  async #rest(isNeeded: boolean): Promise<MembersReport["members"]> {
    while (this.#goesOn(isNeeded)) {
      const { members, unfinished } = this.#commands.report();
      if (unfinished === null) return members;
      this.#state = unfinished;
      this.#restartReadded(members);
      await this.#sim.clock.sleep(POLL_MS);
    }
    return [];
  }

  #goesOn(isNeeded: boolean): boolean {
    return isNeeded || !this.#isOver;
  }

  async finish(): Promise<CorePlan> {
    const { cluster, plan } = this.#sim;
    this.#isOver = true;
    this.#sim.heal({ servers: cluster.machines.map(({ number }) => number), others: [] });
    const onLate = (late: string): void => this.#sim.fail("membersReached", `${late}, ${this.#state}`);
    const endBound = this.#sim.boundLiveness(onLate, { extraMs: CLIENT_WAITS_MS });
    await this.#queue;
    const members = await this.#rest(true);
    endBound();
    await this.#commands.close();
    return finalCore(members, plan.core);
  }
}
