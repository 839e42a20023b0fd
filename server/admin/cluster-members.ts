// The `members` API of a client and of a node, which `kvraft member` calls too. A change is sent to the leader of the
// system group (../node/membership/membership.ts). The caller then polls the nodes' statuses until every group has
// reached those members.

import type { DesiredMembers } from "../../consensus/index.js";
import {
  CALL_OPTIONS,
  checkOptions,
  KvraftError,
  mustBe,
  poll,
  withDeadline,
  type CallOptions,
  type Clock,
} from "../../runtime/index.js";
import { NotPermittedError } from "../../service/internal.js";
import { deadlineOf, givenTimeout, type Deadline } from "../client/deadline.js";
import { nodeSettings, USERS_GROUP, type NodeAddress } from "../config/settings.js";
import { CATCH_UP_TIMEOUT_MS, checkReadiness } from "../health/readiness.js";
import type { AdminReply, MemberReply } from "../protocol/admin.js";
import { hasReason } from "../protocol/reasons.js";
import { newestLeader, type Sample } from "../protocol/status.js";
import { UnavailableError } from "../protocol/unavailable.js";
import { changeOf, desiredOf, memberOf } from "../health/group-views.js";
import { loneFounderWarnings } from "../health/lone-founders.js";
import { overviewOf, progressOf, type MemberOverview, type MemberProgress } from "../health/member-overview.js";
import { MemberChangeError, REFUSALS, type MemberRequest } from "../protocol/member-request.js";

/** The options of a change of members. `signal` and `timeoutMs` end only the waiting: an accepted change goes on. */
export interface MemberChangeOptions extends CallOptions {
  /** Makes all checks and returns the members that would result, but changes nothing. */
  readonly dryRun?: boolean | undefined;
  /** Whether to wait until all groups have finished the change, however long that takes. Default: true. */
  readonly wait?: boolean | undefined;
  /** Called several times a second while the call waits. */
  readonly onProgress?: ((progress: MemberProgress) => void) | undefined;
}

/** The result of a change of members. */
export interface MemberChange {
  /** The number of changes that the cluster has accepted, including this one. */
  readonly generation: number;
  /** The members that the cluster has once the change is finished, sorted by id. */
  readonly members: readonly { readonly id: number; readonly address: string; readonly role: "voter" | "learner" }[];
  /** False if the cluster had accepted the same change before. */
  readonly isNew: boolean;
  /** The settings of these members that put the cluster at risk, each with its cure. */
  readonly warnings?: readonly string[];
}

/** How `ClusterMembers` reaches the nodes, from a client or from a node. */
export interface MemberAccess {
  readonly clock: Clock;
  /** Sends an admin RPC to node `id`. */
  readonly call: (id: number, method: string, args: unknown, timeoutMs: number) => Promise<AdminReply>;
  /** Returns the statuses of all members. It throws once the client or node that makes the calls is closed. */
  readonly statuses: (timeoutMs: number) => Promise<readonly Sample[]>;
  /**
   * Whether the calls are made by node `id`, which has learned that it was removed. It cannot watch the cluster any
   * longer then.
   */
  readonly isRemoved?: (id: number) => boolean;
}

/** The state of one call that changes the members. If the call times out, its error is built from this state. */
interface CallState {
  /** Whether the caller's timeout or signal has ended the call. */
  isOver: boolean;
  /** Whether a request has been sent that the cluster may have accepted. */
  maybeApplied: boolean;
  /** Describes what the call is waiting for. */
  state: string;
  /** The time of the first refusal. */
  refusedAtMs?: number;
}

type Accepted = MemberReply & { readonly warnings: string[] };

/** The outcome that an accepted change of the members must reach. */
interface Goal {
  /** The desired members. */
  readonly target: DesiredMembers;
  /** The nodes that the change adds, removes or replaces. */
  readonly ids: readonly number[];
}

const CHANGE_OPTIONS = [...CALL_OPTIONS, "dryRun", "wait", "onProgress"];
/** Without `timeoutMs`, a change fails if no leader has accepted or refused it after this long. */
const ACCEPT_TIMEOUT_MS = 30_000;
/**
 * The timeout of one request to the leader. The leader runs operator commands one at a time, with a cooldown between
 * them (../node/users/access.ts), and its checks may call nodes that are down.
 */
const REQUEST_TIMEOUT_MS = 10_000;
const STATUS_TIMEOUT_MS = 1000;
/** How long a change waits for a silent node before it is refused. */
const STALL_MS = 10_000;
/** The leader reconnects with backoff, so for this long it may still report a node as down that has restarted. */
const RECONNECT_MS = 1500;
/** How long a list waits for a silent node. While no node answers, a longer `timeoutMs` of the caller extends it. */
const LIST_STALL_MS = 3000;
const POLL_INTERVAL_MS = 100;

/**
 * Lists and changes the members of a cluster. A change only sets the desired members, which are replicated. The cluster
 * then takes the steps by itself, also if the caller or the leader goes away. Repeating a change is harmless.
 *
 * Changes throw MemberChangeError with the reason for a refusal, NotPermittedError if a client is not an operator,
 * and UnavailableError if there is no leader.
 */
export class ClusterMembers {
  readonly #cluster: MemberAccess;
  /** The goal of each change that was returned, so that `follow` can wait for it later. */
  readonly #goals = new WeakMap<MemberChange, Goal>();

  /** @internal */
  constructor(cluster: MemberAccess) {
    this.#cluster = cluster;
  }

  /** Lists the members with their role, lag and unfinished changes. It needs no leader. @throws UnavailableError */
  async list(options: CallOptions = {}): Promise<MemberOverview> {
    checkOptions("members.list", options, CALL_OPTIONS);
    const { signal } = options;
    const givenMs = givenTimeout(options.timeoutMs);
    const deadline = deadlineOf(this.#cluster.clock, givenMs, LIST_STALL_MS);
    const { clock } = deadline;
    const { pollTimeoutMs, catchUpMs, maxStallMs } = listTimeouts(givenMs);

    // Polls until no node is silent, or the time for that is over. It gives up sooner once some node has answered.
    const sample = async (): Promise<readonly Sample[]> => {
      for (;;) {
        const samples = await this.#cluster.statuses(pollTimeoutMs);
        const hasAnswer = samples.some(({ status }) => status !== null);
        const stallMs = hasAnswer ? Math.min(maxStallMs, LIST_STALL_MS) : maxStallMs;
        if (deadline.elapsedMs > stallMs || !hasReason(errorsOf(samples), "silent")) return samples;
        await clock.sleep(POLL_INTERVAL_MS);
        if (signal?.aborted === true) return samples;
      }
    };

    // The readiness check samples until the members have caught up, so that a passing lag or election is not listed.
    const pendingReadiness = checkReadiness(sample, clock, catchUpMs);
    const callOptions = { ...(signal && { signal }), ...(givenMs !== undefined && { timeoutMs: givenMs }) };
    const readiness = await withDeadline(clock, "members.list", callOptions, pendingReadiness);

    const { samples } = readiness;
    const overview = overviewOf(readiness);
    if (overview.members.length === 0) throw new UnavailableError(`no member answers. ${errorsOf(samples)}`);
    return overview;
  }

  /**
   * Adds an empty node that was started with `join`. It catches up as a learner, and then becomes a voter unless
   * `learner` is set. Adding a learner again without `learner` promotes it.
   * @example
   * await client.members.add("4=10.0.0.4:7001");
   */
  async add(
    node: NodeAddress | string,
    options: MemberChangeOptions & { readonly learner?: boolean | undefined } = {},
  ): Promise<MemberChange> {
    checkChangeOptions("members.add", options, ["learner"]);
    return this.#change({ kind: options.learner ? "learner" : "add", add: checkNode(node), remove: null }, options);
  }

  /** Removes a node, living or dead. A living one emits "removed" and closes. */
  async remove(id: number, options: MemberChangeOptions = {}): Promise<MemberChange> {
    checkChangeOptions("members.remove", options);
    return this.#change({ kind: "remove", add: null, remove: checkId(id) }, options);
  }

  /**
   * Replaces node `id` with `node`, which has a new id, a new address or a new disk, or is a learner. Without `node`,
   * the replacement is the empty node that now runs with `join` under the same id and address.
   */
  async replace(id: number, node?: NodeAddress | string, options: MemberChangeOptions = {}): Promise<MemberChange> {
    checkChangeOptions("members.replace", options);
    const add = node === undefined ? null : checkNode(node);
    return this.#change({ kind: "replace", add, remove: checkId(id) }, options);
  }

  /** @internal Waits for a change that was made with `wait: false`. */
  follow(change: MemberChange, onProgress: MemberChangeOptions["onProgress"]): Promise<void> {
    // This wait has no timeout or signal, so nothing ends it early or reads its state.
    return this.#follow(change, { isOver: false, maybeApplied: true, state: "" }, onProgress);
  }

  async #change(change: Omit<MemberRequest, "dryRun">, options: MemberChangeOptions): Promise<MemberChange> {
    const { dryRun = false, wait = true, onProgress, signal } = options;
    const timeoutMs = givenTimeout(options.timeoutMs);
    const deadline = deadlineOf(this.#cluster.clock, timeoutMs, ACCEPT_TIMEOUT_MS);
    const call: CallState = {
      isOver: signal?.aborted === true,
      maybeApplied: false,
      state: "no node has answered yet",
    };

    const run = async (): Promise<MemberChange> => {
      // If the caller has given a timeout, `withDeadline` below ends the call, so `#submit` needs no limit of its own.
      const giveUpMs = timeoutMs === undefined ? ACCEPT_TIMEOUT_MS : Infinity;
      const { target, isNew, warnings } = await this.#submit({ ...change, dryRun }, call, deadline, giveUpMs);
      const members = target.members.map(({ id, address, isVoter }) => {
        return { id, address, role: isVoter ? "voter" : "learner" } as const;
      });
      const result = { generation: target.generation, members, isNew, warnings };
      this.#goals.set(result, { target, ids: idsOf(change) });
      if (wait && !dryRun) await this.#follow(result, call, onProgress);
      return result;
    };

    const name = `members.${change.kind === "learner" ? "add" : change.kind}`;
    const callOptions = { ...(signal && { signal }), ...(timeoutMs !== undefined && { timeoutMs }) };
    // If the call times out or is aborted, stop `run`, and throw an error that says how far the change has come.
    return withDeadline(deadline.clock, name, callOptions, run(), (makeError) => {
      call.isOver = true;
      return makeError(call.maybeApplied, [{ server: "the cluster", reply: call.state }]);
    });
  }

  /** Sends a request to the leader of the system group, until one accepts or refuses it. */
  async #submit(request: MemberRequest, call: CallState, deadline: Deadline, giveUpMs: number): Promise<Accepted> {
    const giveUp = (): never => {
      throw Object.assign(new UnavailableError(call.state), { maybeApplied: call.maybeApplied });
    };

    // `poll` repeats an attempt that returns undefined, and resolves to undefined itself once `giveUpMs` has passed.
    const reply = await poll(deadline.clock, { intervalMs: POLL_INTERVAL_MS, timeoutMs: giveUpMs }, async () => {
      // Find the leader, and note what the call's error should say if it ends here.
      const samples = await this.#cluster.statuses(STATUS_TIMEOUT_MS);
      const answers = samples.flatMap(({ status }) => status ?? []);
      const leader = newestLeader(answers, USERS_GROUP);
      call.state = `${NO_LEADER}. ${errorsOf(samples)}`;

      if (leader !== undefined && !call.isOver) {
        const accepted = await this.#ask(leader.id, request, call, deadline);
        if (accepted !== null) return { ...accepted, warnings: loneFounderWarnings(samples, accepted.target.members) };
      }
      if (call.isOver) giveUp();
      return undefined;
    });
    return reply ?? giveUp();
  }

  /** Resolves to null if the request should be repeated. */
  async #ask(leader: number, request: MemberRequest, call: CallState, deadline: Deadline): Promise<MemberReply | null> {
    const { clock } = deadline;
    const sentAtMs = clock.now();
    call.maybeApplied = !request.dryRun;
    call.state = `node ${leader} has not answered yet`;
    const reply = await this.#cluster.call(leader, "ChangeMembers", request, REQUEST_TIMEOUT_MS).catch((error) => {
      if (!(error instanceof KvraftError)) throw error;
      return { ok: false, code: error.code, message: error.message } as const;
    });
    if (reply.ok) return reply.change as MemberReply;

    const refusal = REFUSALS.find((code) => code === reply.code);
    if (refusal !== undefined) {
      call.refusedAtMs ??= clock.now();
      // A refusal may be temporary if a node is silent, or if the leader may not have reconnected to a node yet.
      const isUnconnected = refusal === "NO_MAJORITY" && hasReason(reply.message, "unconnected");
      const mayReconnect = isUnconnected && sentAtMs < call.refusedAtMs + RECONNECT_MS;
      const mayBeTemporary = hasReason(reply.message, "silent") || mayReconnect;
      if (!mayBeTemporary || !hasTimeToRetry(deadline, sentAtMs, call.refusedAtMs)) {
        throw new MemberChangeError(refusal, reply.message);
      }
    }

    if (reply.code === "NOT_PERMITTED") throw new NotPermittedError(reply.message);
    call.state = `node ${leader}: ${reply.message}`;
    return null;
  }

  /** Waits until all groups have finished with the nodes of this change. Other changes may be in progress too. */
  async #follow(change: MemberChange, call: CallState, onProgress: MemberChangeOptions["onProgress"]): Promise<void> {
    const goal = this.#goals.get(change) as Goal;
    const { clock, isRemoved, statuses } = this.#cluster;
    await poll(clock, { intervalMs: POLL_INTERVAL_MS }, async () => {
      if (call.isOver) return true;
      if (goal.ids.some((id) => isRemoved?.(id))) {
        onProgress?.({ fraction: 1, message: "done" });
        return true;
      }

      const samples = await statuses(STATUS_TIMEOUT_MS);
      if (call.isOver) return true;
      const progress = progressWithObstacle(samples, goal);
      call.state = `the change was accepted and goes on; ${progress.message}`;
      onProgress?.(progress);
      if (progress.fraction === 1) return true;

      const undone = findSuperseded(samples, goal);
      if (undone !== undefined) {
        const what = `a later change of node ${undone} has replaced this one before it finished`;
        throw new MemberChangeError("SUPERSEDED", `${what}; "kvraft member list" shows the members`);
      }
      return false;
    });
  }
}

/** Divides the time of a call of `list`. `givenMs` is the caller's timeout, if any. */
function listTimeouts(givenMs: number | undefined): { pollTimeoutMs: number; catchUpMs: number; maxStallMs: number } {
  const totalMs = givenMs ?? Infinity;

  // One round of requests to the nodes takes at most half of the caller's time.
  const pollTimeoutMs = Math.min(totalMs / 2, STATUS_TIMEOUT_MS);

  // Each poll of a node that is down takes its whole timeout. So only a call with ample time waits for members that
  // lag.
  const hasAmpleTime = totalMs > 4 * CATCH_UP_TIMEOUT_MS;
  const catchUpMs = hasAmpleTime ? CATCH_UP_TIMEOUT_MS : 0;

  // Polls are repeated while nodes are silent. They stop well before the caller's deadline, so that lasting silence
  // gives UNAVAILABLE with its reason, and not a timeout.
  const marginMs = 4 * pollTimeoutMs;
  const maxStallMs = givenMs === undefined ? LIST_STALL_MS : givenMs - marginMs;
  return { pollTimeoutMs, catchUpMs, maxStallMs };
}

/**
 * Whether a request that was sent at `sentAtMs`, and has just been refused, can be tried once more. If a refusal lasts,
 * the caller should get it and not a timeout, so the next attempt must end in time.
 */
function hasTimeToRetry(deadline: Deadline, sentAtMs: number, firstRefusalAtMs: number): boolean {
  const nowMs = deadline.clock.now();
  // Assume that it lasts as long as this attempt, plus two polls of the statuses.
  const attemptMs = nowMs - sentAtMs + 2 * STATUS_TIMEOUT_MS;
  return attemptMs <= deadline.leftMs() && attemptMs <= firstRefusalAtMs + STALL_MS - nowMs;
}

/** Returns the ids of the nodes that a change adds, removes or replaces. */
function idsOf({ add, remove }: Pick<MemberRequest, "add" | "remove">): number[] {
  const ids = new Set<number>();
  if (add !== null) ids.add(add.id);
  if (remove !== null) ids.add(remove);
  return [...ids];
}

/** Returns the progress of a change. If a node reports what an unfinished change waits for, that is the message. */
function progressWithObstacle(samples: readonly Sample[], { target, ids }: Goal): MemberProgress {
  const { fraction, message } = progressOf(samples, target, ids);
  if (fraction === 1) return { fraction, message };
  const obstacles = samples.flatMap(({ status }) => status?.changeWaitsFor ?? []);
  return { fraction, message: obstacles[0] ?? message };
}

/** Returns a node of the goal that a later change has added, removed or altered again, if there is one. */
function findSuperseded(samples: readonly Sample[], { target, ids }: Goal): number | undefined {
  const newest = desiredOf(samples) ?? target;
  if (newest.generation <= target.generation) return undefined;
  return ids.find((id) => {
    const laterChange = changeOf(memberOf(target, id), memberOf(newest, id));
    return laterChange !== null;
  });
}

const NO_LEADER =
  'no leader is known; a majority of the voters must run. If it is lost for good, stop a surviving node, run "kvraft backup FILE ' +
  '--from-dir DIR" and restore that file';

function errorsOf(samples: readonly Sample[]): string {
  return samples.flatMap(({ id, error }) => (error === null ? [] : `node ${id}: ${error}`)).join("; ");
}

/**
 * A mistyped `dryRun` must never make a real change. `checkOptions` only warns about most unknown names, so this
 * function also refuses every unknown name, and checks the types of the values.
 */
function checkChangeOptions(call: string, options: object, more: readonly string[] = []): void {
  checkOptions(call, options, [...CHANGE_OPTIONS, ...more]);
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || CALL_OPTIONS.includes(name)) continue;
    if (![...CHANGE_OPTIONS, ...more].includes(name)) throw mustBe(`${call}: ${name}`, "left out", value);
    const type = name === "onProgress" ? "function" : "boolean";
    if (typeof value !== type) throw mustBe(`${call}: ${name}`, `a ${type}`, value);
  }
}

/** Checks a node's id by the rule of the setting `myid`, and returns it. */
function checkId(id: number): number {
  return nodeSettings.myid(id, "id");
}

/** Returns the node that an argument names. @throws InvalidArgumentError */
export function checkNode(node: NodeAddress | string): NodeAddress {
  const expected = 'one node with its id and port, such as "4=10.0.0.4:7001"';
  if (typeof node === "string" && !/^\s*\d+\s*=\s*\S+:\d+\s*$/.test(node)) throw mustBe("node", expected, node);
  const [first, ...others] = nodeSettings.nodes([node], "node");
  if (first === undefined || first.port === 0 || others.length > 0) throw mustBe("node", expected, node);
  return first;
}
