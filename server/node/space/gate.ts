// Admission control by disk space. The leader lets a write that adds data into the log only if it and a majority have
// room for it. Otherwise the write would block their logs, and with them the deletes that could make room.
//
// A node that is short of space ("freeing" or "full", see keeper.ts) tells its peers so at every tick, and transfers
// the leadership of its groups to a node that has room. A node that has room on a disk of a fixed size reports that
// room in bytes, so that a leader can tell whether a shard would fit. A shard that is moving to a group claims its disk
// space in advance, and other writes must leave that space free.
//
// For example, node 1 leads and node 3 is full. Puts go on, because nodes 1 and 2 are a majority. While node 2 is
// freeing, puts wait, and after 5 s their clients are told to retry. If node 2 becomes full too, puts fail with
// DISK_FULL. The gate passes deletes throughout.

import { withTransferOptions } from "../../../consensus/index.js";
import { makeService, type Caller, type Service } from "../../../labrpc/internal.js";
import { ignoreExpected } from "../../../runtime/index.js";
import { Status, type Denial, type Reply, type Step, type Write } from "../../../service/internal.js";
import { ShardKind, type ShardCommand } from "../../../shards/internal.js";
import { sizeOf } from "../../../storage/index.js";
import { reportTo } from "../../../transport/index.js";
import { USERS_GROUP } from "../../config/settings.js";
import type { Group } from "../group/group.js";
import type { Peers } from "../peers/peers.js";
import type { DiskSpace } from "../../protocol/status.js";
import { SpaceKeeper, TICK_MS, type KeeperOptions } from "./keeper.js";

const SPACE_SERVICE = "Space";
/** A peer's report counts for this long. */
const REPORT_MS = 4 * TICK_MS;
/** A write waits for space for at most this long, and then its client repeats it. */
const MAX_WAIT_MS = 5000;
/** A leader that is freeing its log hands its groups over after this long. */
const MAX_FREEING_MS = 1000;

export interface GateOptions extends Pick<KeeperOptions, "reserve" | "dir" | "clock" | "logger"> {
  readonly myid: number;
  readonly peers: () => Pick<Peers, "ids" | "call" | "isConnected">;
}

/** A request with commands that add data. */
interface Pending {
  readonly group: Group;
  /** The positions of those commands in the request. */
  readonly indexes: readonly number[];
  readonly bytes: number;
  /** Whether those commands only install parts of arriving shards, and so may use the space claimed for the shards. */
  readonly isArrival: boolean;
  readonly sinceMs: number;
  readonly submit: () => Reply | Promise<Reply>;
  readonly resolve: (reply: Reply | Promise<Reply>) => void;
}

interface Refusal {
  readonly why: string;
}

type Verdict = "admit" | "wait" | Refusal;

export class SpaceGate {
  readonly keeper: SpaceKeeper;
  /** The RPC with which peers report their space: a `DiskSpace` state, or their room in bytes. */
  readonly service: Service;
  readonly #options: GateOptions;
  /** The peers that are short of space, by id. */
  readonly #shortages = new Map<number, { readonly state: DiskSpace; readonly atMs: number }>();
  /** The room that peers have reported, by id. */
  readonly #rooms = new Map<number, { readonly bytes: number; readonly atMs: number }>();
  #ownReportedState: DiskSpace = "ok";
  /** When this node last left the state "ok". */
  #shortageBeganMs = 0;
  #waiting: Pending[] = [];
  /** The size of the writes that have passed the gate and have no reply yet. */
  #admittedBytes = 0;
  #isStopped = false;

  constructor(options: GateOptions) {
    this.#options = options;
    this.keeper = new SpaceKeeper({
      ...options,
      demand: () => this.#waiting.reduce((sum, { bytes }) => sum + bytes, this.#admittedBytes),
      // A group can do without this node if a majority of its voters are connected peers that have room.
      isDispensable: ({ group }) => {
        const voters = votersOf(group);
        const hasRoom = (id: number): boolean => options.peers().isConnected(id) && this.#stateOf(id) === "ok";
        return 2 * voters.filter(hasRoom).length > voters.length;
      },
      onChange: (isTick) => this.#onChange(isTick),
    });
    this.service = makeService(SPACE_SERVICE, {
      Report: (state: unknown, caller?: Caller) => {
        const id = Number(caller?.name);
        if (state === "freeing" || state === "full") {
          this.#shortages.set(id, { state, atMs: options.clock.now() });
        } else {
          this.#shortages.delete(id);
        }
        if (typeof state === "number") this.#rooms.set(id, { bytes: state, atMs: options.clock.now() });
        this.#retryWaiting();
        return true;
      },
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.keeper.stop();
    this.#retryWaiting();
  }

  /** See `SpaceKeeper.admitHistory`. */
  hasRoomForHistory(bytes: number): boolean {
    return this.keeper.admitHistory(bytes);
  }

  /**
   * A group calls this when a snapshot is due. It returns a promise if a compaction replaces that snapshot, and
   * undefined if the group should take the snapshot itself; see `SpaceKeeper.compactInstead`.
   */
  compactInstead(name: string): Promise<void> | undefined {
    const space = this.keeper.groups.find(({ group }) => group.name === name);
    return space && this.keeper.compactInstead(space);
  }

  /** Whether this node leads a group, and refuses its writes for lack of space. */
  refusesWrites(name: string): boolean {
    const group = this.#groupToCheck(name);
    return group !== undefined && isRefusal(this.#verdictOn(group, 0, "ignoreClaims"));
  }

  /**
   * Returns by how much a group that this node leads can grow on the disks of a majority. It is Infinity if that is
   * unknown. The space that shards of other groups have claimed is subtracted, but not that of the group's own shards.
   */
  roomFor(name: string): number {
    const group = this.keeper.groups.find((each) => each.group.name === name)?.group;
    if (group === undefined) return Infinity;

    const roomOf = (id: number): number =>
      this.#stateOf(id) === "full" ? 0 : (this.#rooms.get(id)?.bytes ?? Infinity);
    const claimedElsewhere = this.#claimedBytes() - claimedBy(group);
    // Sort the nodes by room, the largest first. The last node of the first majority sets the limit.
    const rooms = [this.keeper.roomBytes, ...activeFollowersOf(group).map(roomOf)].sort((a, b) => b - a);
    const majority = Math.floor(votersOf(group).length / 2) + 1;
    return Math.max(0, Math.min(...rooms.slice(0, majority)) - claimedElsewhere);
  }

  /** Returns the middleware that admits the writes of a group. */
  stepFor<C>(name: string, addsNoData: (command: C) => boolean): Step<Write<C>> | undefined {
    // `USERS_GROUP` is the system group, which holds the members as well as the users. Never hold back its writes: an
    // operator may need to replace the member whose disk is full.
    if (name === USERS_GROUP) return undefined;
    return (request, next) => {
      const group = this.#groupToCheck(name);
      const data = group && dataIn(request, addsNoData);
      if (!group || !data) return next(request);

      const isArrival = group.kv !== null && data.indexes.every((index) => isShardInstall(request.calls[index]));
      if (isArrival) group.kv?.diskClaims.renew();

      return new Promise<Reply>((resolve) => {
        const write = {
          group,
          ...data,
          isArrival,
          sinceMs: this.#options.clock.now(),
          submit: () => next(request),
          resolve,
        };

        // A write does not overtake those that wait, or a large one might wait forever. A part of an arriving shard
        // does overtake them, because those writes may be waiting for that shard's claim on the disk to end.
        const isBehindOthers = !isArrival && this.#waiting.some((each) => each.group === group);
        const isDecided = !isBehindOthers && this.#submitOrRefuse(write);
        if (!isDecided) this.#waiting.push(write);
        if (this.#waiting.length > 0) this.keeper.check();
      });
    };
  }

  /** Returns a group if this node leads it, and any node is short of space or a shard has claimed some. */
  #groupToCheck(name: string): Group | undefined {
    if (!this.keeper.isTight && this.#shortages.size === 0 && this.#claimedBytes() === 0) return undefined;
    const group = this.keeper.groups.find((each) => each.group.name === name)?.group;
    return group?.isLeader === true ? group : undefined;
  }

  /** Submits or refuses a write. Returns false if it has to wait. */
  #submitOrRefuse({ group, indexes, bytes, isArrival, sinceMs, submit, resolve }: Pending): boolean {
    const { clock, myid } = this.#options;
    const claims = isArrival ? "ignoreClaims" : "heedClaims";
    // A node that no longer leads passes the write on, so that its client is redirected.
    const verdict = group.isLeader ? this.#verdictOn(group, bytes, claims) : "admit";
    if (verdict === "admit") {
      this.#admittedBytes += bytes;
      const reply = new Promise<Reply>((settle) => settle(submit()));
      resolve(reply.finally(() => (this.#admittedBytes -= bytes)));
    } else if (isRefusal(verdict)) {
      const why = `${verdict.why}, so this write was refused; reads and deletes still work. Delete keys or free disk space, and writes resume automatically`;
      const denials = indexes.map((index): Denial => [index, why, "DISK_FULL"]);
      resolve([Status.denied, myid, denials]);
    } else if (this.#isStopped || clock.now() >= sinceMs + MAX_WAIT_MS) {
      resolve([Status.retry, myid]);
    } else {
      return false;
    }
    return true;
  }

  /** Decides on a write of `bytes`. With "heedClaims", the write must leave the claimed space free. */
  #verdictOn(group: Group, bytes: number, claims: "heedClaims" | "ignoreClaims"): Verdict {
    const { myid } = this.#options;
    const { keeper } = this;
    const voters = votersOf(group);
    const live = [myid, ...activeFollowersOf(group)];
    const nodesIn = (state: DiskSpace): number[] => live.filter((id) => this.#stateOf(id) === state);
    const isMajority = (count: number): boolean => 2 * count > voters.length;
    const okCount = nodesIn("ok").length;
    const freeingCount = nodesIn("freeing").length;

    const full = nodesIn("full").toSorted((a, b) => a - b);
    if (full.length > 0 && !isMajority(okCount + freeingCount)) {
      const whose = full.length === 1 ? `disk of node ${full[0]} is` : `disks of nodes ${full.join(", ")} are`;
      return { why: `the ${whose} full` };
    }

    const needsFreeingNode = freeingCount > 0 && !isMajority(okCount);
    if (keeper.state !== "ok" || needsFreeingNode) return "wait";

    // Hold a write that needs space which an arriving shard has claimed. Whether it fits is certain only once the shard
    // has arrived, or its claim has ended.
    if (claims === "heedClaims" && this.#claimedBytes() > 0) {
      const unclaimedBytes = this.roomFor(group.name) - claimedBy(group);
      if (this.#admittedBytes + bytes > unclaimedBytes) return "wait";
    }

    if (keeper.covers(this.#admittedBytes + bytes)) return "admit";
    return bytes > keeper.largestWrite
      ? { why: `the disk of node ${myid} is too full for ${bytes} more bytes` }
      : "wait";
  }

  #claimedBytes(): number {
    let bytes = 0;
    for (const { group } of this.keeper.groups) bytes += claimedBy(group);
    return bytes;
  }

  #stateOf(id: number): DiskSpace {
    return id === this.#options.myid ? this.keeper.state : (this.#shortages.get(id)?.state ?? "ok");
  }

  /** Decides the waiting writes again, in their order. */
  #retryWaiting(): void {
    const groupsWithWaiting = new Set<Group>();
    this.#waiting = this.#waiting.filter((write) => {
      // A write stays behind an earlier one of its group, unless it is part of an arriving shard or the gate has
      // stopped.
      const isBehindOthers = groupsWithWaiting.has(write.group) && !write.isArrival && !this.#isStopped;
      const isWaiting = isBehindOthers || !this.#submitOrRefuse(write);
      if (isWaiting) groupsWithWaiting.add(write.group);
      return isWaiting;
    });
  }

  /** The keeper calls this at every tick, and whenever its state or its reserve may have changed. */
  #onChange(isTick: boolean): void {
    const { clock } = this.#options;
    const { state } = this.keeper;
    const nowMs = clock.now();
    if (this.#ownReportedState === "ok" && state !== "ok") this.#shortageBeganMs = nowMs;

    // Report a new state at once, and repeat a shortage at every tick. If it is serious, give up the leadership too.
    if (state !== this.#ownReportedState || (isTick && state !== "ok")) {
      this.#tellPeers(state);
      const isFreeingTooLong = state === "freeing" && nowMs >= this.#shortageBeganMs + MAX_FREEING_MS;
      if (state === "full" || isFreeingTooLong) this.#handOver();
    } else if (isTick) {
      const { roomBytes } = this.keeper;
      if (roomBytes < Infinity) this.#tellPeers(roomBytes);
    }
    this.#ownReportedState = state;

    // Forget the reports of peers that have fallen silent.
    for (const reports of [this.#shortages, this.#rooms]) {
      for (const [id, { atMs }] of reports) if (nowMs >= atMs + REPORT_MS) reports.delete(id);
    }

    this.#retryWaiting();
  }

  #tellPeers(report: DiskSpace | number): void {
    const peers = this.#options.peers();
    for (const id of peers.ids) void peers.call(id, `${SPACE_SERVICE}.Report`, report);
  }

  /**
   * Transfers each group to a follower with room, if the followers with room are a majority. A transfer that fails is
   * repeated at the next tick.
   */
  #handOver(): void {
    const report = reportTo(this.#options, "leadership transfer failed");
    for (const { group } of this.keeper.groups) {
      const roomy = activeFollowersOf(group).filter((id) => this.#stateOf(id) === "ok");
      if (!group.isLeader || 2 * roomy.length <= votersOf(group).length) continue;
      // Pause `preferredLeaders`, or the next leader might hand the group straight back.
      group.preference.pause();
      const options = withTransferOptions({ among: roomy }, { timeoutMs: TICK_MS });
      group.raft.transferLeadership(undefined, options).catch(ignoreExpected).catch(report);
    }
  }
}

function isRefusal(verdict: Verdict): verdict is Refusal {
  return verdict !== "admit" && verdict !== "wait";
}

/** Whether a command of a key/value group installs a part of an arriving shard. */
function isShardInstall(command: unknown): boolean {
  return (command as ShardCommand)[0] === ShardKind.install;
}

/** Returns the disk space that the shards which are moving to a group have claimed. */
function claimedBy({ kv }: Group): number {
  return kv?.diskClaims.bytes ?? 0;
}

function votersOf({ raft }: Group): number[] {
  return raft.members().latest.members.flatMap(({ id, isVoter }) => (isVoter ? id : []));
}

/** Returns the voters that answer the leader, the one with the longest log first. */
function activeFollowersOf({ raft }: Group): number[] {
  const followers = raft.status().followers.filter(({ active, isVoter }) => active && isVoter);
  return followers.sort((a, b) => b.matchIndex - a.matchIndex).map(({ id }) => id);
}

/** Returns the commands of a request that add data, or null if there are none or a user's `addsNoData` throws. */
function dataIn<C>(
  { calls }: Write<C>,
  addsNoData: (command: C) => boolean,
): Pick<Pending, "indexes" | "bytes"> | null {
  try {
    const indexes = calls.flatMap((slot, index) => (slot === null || addsNoData(slot) ? [] : index));
    return indexes.length === 0 ? null : { indexes, bytes: sizeOf(indexes.map((index) => calls[index])) };
  } catch {
    return null;
  }
}
