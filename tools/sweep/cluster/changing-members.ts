// The wiring that a simulated bare server (a `KVServer` without a node around it) needs if the members change. A whole
// node gets the same from its transport and its system group. An incarnation is the server on one disk.

import type { NodeKVServer } from "../../../kvraft/internal.js";
import { Reconciler, resolveReplicaConfig, type DesiredMembers, type MemberOptions } from "../../../consensus/index.js";
import { serverName, type Host, type Process } from "../../../sim/internal.js";
import type { Plan } from "../plan/plan.js";
import { finalClusterVersion } from "../plan/upgrades.js";

/** How often a bare server looks for new desired members. */
const WAKE_MS = 50;

/** The parts of a machine that identify its server. */
export interface Identified {
  readonly host: Host;
  readonly boot: number;
  readonly incarnation: string;
  /** How often the disk has been replaced. */
  readonly wipes: number;
  readonly isJoining: boolean;
}

export interface MembersContext {
  readonly plan: Plan;
  /** Returns the desired members as a server knows them. */
  readonly desiredAt: (server: number) => DesiredMembers | null;
  readonly machineOf: (server: number) => Identified;
  /** Called when the product throws an unexpected error. */
  readonly onError: (server: number, error: Error) => void;
}

/** Returns the log options of a server. Its endpoints reach only the incarnation that they were made for. */
export function memberOptions(me: number, { machineOf }: MembersContext): MemberOptions {
  const { boot, host, incarnation, isJoining } = machineOf(me);
  return {
    incarnation,
    isJoining,
    endOf: (member) => {
      // A crash point can strike in the middle of a change. The dead server must not get an endpoint of the next boot.
      if (machineOf(me).boot !== boot) return { call: () => new Promise(() => {}) };
      const other = machineOf(member.id);
      const isMeant = (): boolean =>
        member.incarnation === "" ? other.wipes === 0 : other.incarnation === member.incarnation;
      return host.end(serverName(member.id), isMeant);
    },
  };
}

/** Runs the production reconciler for the rest of a boot. */
export function reconcile(
  { clock, me }: Process,
  kv: NodeKVServer,
  { desiredAt, onError, plan }: MembersContext,
): void {
  const reconciler = new Reconciler({
    log: kv.raft,
    clock,
    // The members change only after the upgrade, because the check in upgrades.ts tracks only the initial members.
    desired: () => (kv.replica.versions.cluster >= finalClusterVersion(plan) ? desiredAt(me) : null),
    electionTimeoutMs: resolveReplicaConfig(plan.raft).electionTimeoutMinMs,
    onError: (error) => onError(me, error),
  });
  const wake = (): void => {
    reconciler.wake();
    clock.setTimeout(wake, WAKE_MS);
  };
  wake();
}
