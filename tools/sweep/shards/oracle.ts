// The oracle of a simulated sharded store. It checks the invariants of shards, and counts rare states with `mark`.
//
// A slot is a group's state of one shard. A move copies the shard in parts, and a slot passes through these states:
//
//   arriving    the parts come in; a mover that starts over begins a new "attempt"
//   installed   the copy is whole, but not served yet
//   serving     the group owns the shard
//   frozen      the old owner keeps the data, but takes no calls
//   gone        the data is dropped
//
// A shard's epoch is 1 at its first owner, and rises with each move, even a cancelled one.
//
// The oracle checks committed state. A group's committed state is that of the first replica to apply each entry, and
// the engine's oracle proves that such an entry is durable on a majority. This oracle updates its records after each
// command of those entries. Every other replica must reach the same slots at the same index, whether by applying
// entries, by installing a snapshot or by restarting. So an invariant of the committed state also holds for whichever
// replica leads next.

import { decode } from "../../../runtime/index.js";
import type { KvStore, WriteOp, WriteResult } from "../../../kvraft/internal.js";
import {
  BatchAt,
  batchesIn,
  EntryKind,
  type ApplyContext,
  type Entry,
  type Results,
} from "../../../service/internal.js";
import {
  InstallAt,
  MAP_SHARD,
  Outcome,
  resumedEpoch,
  RoutedAt,
  ShardKind,
  type GroupStore,
  type ShardCommand,
  type ShardState,
} from "../../../shards/internal.js";
import { Decisions } from "./decisions.js";
import { groupName, type Strike } from "../plan/shards.js";
import { ShardModel, type ModelContext } from "./shard-model.js";

export interface OracleContext extends ModelContext {
  note(text: string): void;
  /** Called when a step of a move has been committed. */
  onStep(step: Strike["at"], source: number, target: number): void;
  /** Called when a move has got further than any earlier try of it. */
  onProgress(): void;
  /** Whether the plan has damaged a part so far. */
  hasDamagedParts(): boolean;
}

/** The epoch at which a shard is created. A shard reaches a group at any later epoch by a move. */
const FIRST_EPOCH = 1;

/** The oracle's record of a slot. */
export interface CommittedSlot {
  readonly epoch: number;
  readonly state: ShardState;
  /** The parts of the current attempt that have been committed. */
  parts: number;
  readonly attempt: number;
}

/** The committed state of one group. */
class Ledger {
  readonly slots = new Map<number, CommittedSlot>();
  /** A summary of all slots after each entry. */
  readonly summaries = new Map<number, string>();
  /** How many bytes of earlier revisions the first replica kept of each frozen shard, by shard and epoch. */
  readonly historyBytes = new Map<string, number>();
  /** The keys of `historyBytes` for which another replica has kept more or fewer. That is no violation. */
  readonly differingHistories = new Set<string>();
  lastApplied = 0;
  /** How many commands of the next entry the furthest replica has executed. */
  commands = 0;
  isOff = false;
}

export class ShardOracle {
  /** For each shard, the reference model that its writes are checked against. */
  readonly models: readonly ShardModel[];
  readonly #groups: readonly Ledger[];
  readonly #context: OracleContext;
  /** Follows what the shard map has decided about each move: to publish it, or to cancel it. */
  readonly #decisions: Decisions;
  /**
   * The commands that the state machine has executed for the current entry. The entry's other commands were answered by
   * the session layer, as retries are.
   */
  readonly #executed = new Set<unknown>();
  /** "SHARD GROUP" for each group that has given a shard away. */
  readonly #formerOwners = new Set<string>();
  /** For each moving shard, the furthest offset that any of its copies has reached. */
  readonly #furthestOffsets = new Map<number, number>();

  constructor(shards: number, groups: number, context: OracleContext) {
    this.models = Array.from({ length: shards }, (_, shard) => new ShardModel(shard, context));
    this.#groups = Array.from({ length: groups }, () => new Ledger());
    this.#context = context;
    this.#decisions = new Decisions((message) => context.fail("shardDecision", message));
  }

  slotsOf(group: number): ReadonlyMap<number, CommittedSlot> {
    return this.#ledger(group).slots;
  }

  /** Records that a group is switched off or on. A group that is off holds no shard that counts. */
  setOff(group: number, isOff: boolean): void {
    this.#ledger(group).isOff = isOff;
    for (const shard of this.models.keys()) this.#checkOwner(shard);
  }

  /** Lets the next copy of each shard count as progress, because the faults may have interrupted the earlier ones. */
  forgetCopies(): void {
    this.#furthestOffsets.clear();
  }

  /**
   * Records that a replica has executed the `count`th command of an entry, and returns whether it is the first to do
   * so. An entry is applied in slices, so replicas may overtake each other within it.
   */
  claimCommand(group: number, index: number, count: number): boolean {
    const ledger = this.#ledger(group);
    if (index <= ledger.lastApplied || count <= ledger.commands) return false;
    ledger.commands = count;
    return true;
  }

  /** Follows one command of the map's group, when the first replica has executed it. */
  onMapWrite(store: GroupStore, op: WriteOp | ShardCommand): void {
    this.#decisions.onCommand(store, op);
  }

  /** Follows one command, when the first replica has executed it. */
  onCommand(group: number, store: GroupStore, op: ShardCommand, context: ApplyContext, result: unknown): void {
    this.#executed.add(op);
    if (op[0] === ShardKind.routed && op[RoutedAt.shard] !== MAP_SHARD) {
      this.#onWrite(group, store, op, context, result);
    }
    if (op[0] === ShardKind.install) {
      const end = op[InstallAt.offset] + op[InstallAt.bytes].length;
      this.#onPart(group, op[InstallAt.shard], op[InstallAt.epoch], end, result);
    }
    this.#followSlots(group, store);
  }

  /** Checks a replica that has applied an entry. */
  onEntry(
    group: number,
    server: number,
    store: GroupStore,
    index: number,
    entry: Entry<unknown>,
    results: Results,
  ): void {
    const ledger = this.#ledger(group);
    if (index > ledger.lastApplied) {
      ledger.lastApplied = index;
      ledger.commands = 0;
      ledger.summaries.set(index, summarize(store));
      this.#markRetries(ledger, entry, results);
      this.#executed.clear();
    } else {
      this.#checkReplica(group, server, store, index, "has applied");
    }
    this.#markHistories(ledger, store);
  }

  /** Checks a replica that has restored a snapshot, from its leader or from its own disk. */
  onRestored(group: number, server: number, store: GroupStore, index: number): void {
    this.#checkReplica(group, server, store, index, "has restored its snapshot of");
    for (const { state } of store.slots.values()) {
      if (state === "arriving" || state === "frozen") this.#context.mark(`${state}Restored`);
    }
    this.#markHistories(this.#ledger(group), store);
  }

  onLeader(group: number): void {
    for (const [shard, { state, epoch }] of this.slotsOf(group)) {
      if (state === "arriving") this.#context.mark("targetLeaderChanged");
      if (state !== "gone" && this.#groupWith(shard, epoch + 1, "arriving") >= 0) {
        this.#context.mark("sourceLeaderChanged");
      }
    }
  }

  // ---- commands -----------------------------------------------------------------------------------------------------

  #onWrite(
    group: number,
    store: GroupStore,
    [, shard, epoch, op]: Extract<ShardCommand, { 0: typeof ShardKind.routed }>,
    context: ApplyContext,
    result: unknown,
  ): void {
    const slot = this.slotsOf(group).get(shard);
    const isServing = slot?.state === "serving" && slot.epoch === epoch;
    const name = groupName(group);
    // A group that does not serve the shard answers with an `Outcome`, which is a string. A write's result never is
    // one.
    const isRefused = typeof result === "string";
    if (isServing && isRefused) {
      return this.#failOwner(shard, `${name} answers "${result}" to a write at epoch ${epoch}`);
    }
    if (!isServing && !isRefused) return this.#failOwner(shard, `${name} applies a write at epoch ${epoch}`);
    if (!isServing) return this.#context.mark("writeMoved");
    if (this.#groupWith(shard, epoch + 1, "arriving") >= 0) this.#context.mark("writeDuringCopy");

    const model = this.models[shard] as ShardModel;
    const keysBefore = model.store.items.size;
    model.onWrite(name, op, context, result as WriteResult, store.slots.get(shard)?.store as KvStore);
    const hasAddedKeys = model.store.items.size > keysBefore;
    if (hasAddedKeys) this.#checkKeyLimit(name, store, shard, context.limits.keys);
  }

  /** The limit on the number of keys applies to all data shards of a group together. */
  #checkKeyLimit(name: string, { slots }: GroupStore, shard: number, limit: number): void {
    let total = 0;
    for (const [each, slot] of slots) if (each !== MAP_SHARD) total += slot.store?.size ?? 0;
    if (total > limit) {
      this.#context.fail("shardLimits", `a write to shard ${shard} gives ${name} ${total} keys; its limit is ${limit}`);
    }
  }

  /**
   * Follows the install of a part that ends at the offset `end`. `result` is an `Outcome`, or the next offset wanted.
   */
  #onPart(group: number, shard: number, epoch: number, end: number, result: unknown): void {
    const slot = this.slotsOf(group).get(shard);
    if (result === Outcome.superseded) return this.#context.mark("attemptSuperseded");
    if (result === Outcome.damaged) {
      // Joined together, the parts must be a valid snapshot of the shard, unless the run has flipped a bit in them.
      if (this.#context.hasDamagedParts()) return;
      return this.#failOwner(shard, `${groupName(group)} has received parts that are no snapshot`);
    }

    const isCopyOver = slot !== undefined && slot.epoch >= epoch && slot.state !== "arriving";
    if (isCopyOver) return this.#context.mark("lateInstall");

    const wantsNextPart = result === end;
    if (wantsNextPart && epoch > FIRST_EPOCH) {
      if (slot?.state === "arriving") slot.parts++;
      this.#onCopied(shard, end);
      this.#context.onStep("part", this.#groupWith(shard, epoch - 1, "serving", "frozen"), group);
    }
  }

  /** Only a new offset is progress. Otherwise a copy that starts over for ever would never fail the liveness check. */
  #onCopied(shard: number, offset: number): void {
    if (offset <= (this.#furthestOffsets.get(shard) ?? 0)) return;
    this.#furthestOffsets.set(shard, offset);
    this.#context.onProgress();
  }

  /** Records the slots that a command has changed, and checks their shards. */
  #followSlots(group: number, store: GroupStore): void {
    const { slots } = this.#ledger(group);
    for (const shard of this.models.keys()) {
      const before = slots.get(shard);
      const slot = store.slots.get(shard);
      if (slot === undefined) {
        if (before === undefined) continue;
        return this.#failOwner(shard, `${groupName(group)} has forgotten its epoch`);
      }

      const { epoch, state } = slot;
      const attempt = slot.arrival?.attempt ?? 0;
      const isUnchanged = before?.epoch === epoch && before.state === state && before.attempt === attempt;
      if (isUnchanged) continue;

      const after = { epoch, state, attempt, parts: 1 };
      slots.set(shard, after);
      this.#onTransition(group, shard, before, after);
      if (state === "serving") this.#onServing(group, shard, before, epoch, slot.store as KvStore);
      this.#checkOwner(shard);
    }
  }

  /** Reports a slot's new state to the run's log, to its coverage, and to the faults that wait for a step of a move. */
  #onTransition(
    group: number,
    shard: number,
    before: CommittedSlot | undefined,
    { epoch, state, attempt }: CommittedSlot,
  ): void {
    const context = this.#context;
    const attemptText = attempt > 0 ? `, attempt ${attempt}` : "";
    context.note(`shard ${shard} is ${state} in ${groupName(group)} at epoch ${epoch}${attemptText}`);
    if (state === "arriving" && before?.state === "arriving") context.mark("attemptReplaced");
    if (state === "frozen") context.onStep("frozen", group, this.#targetOf(shard, epoch));
    if (state === "gone" && before?.state === "installed") context.mark("installedDropped");

    // A new owner may skip "installed", and serve the shard as soon as its copy is whole.
    const isNewOwner = state === "serving" && !this.#wasOwner(shard, before);
    const hasBecomeWhole = before?.state !== "installed" && (state === "installed" || isNewOwner);
    if (hasBecomeWhole && epoch > FIRST_EPOCH) this.#onInstalled(group, shard, epoch, before);
  }

  /** Checks a group that begins to serve a shard: its new owner, or the old one after a cancelled move. */
  #onServing(group: number, shard: number, before: CommittedSlot | undefined, epoch: number, store: KvStore): void {
    const name = groupName(group);
    const model = this.models[shard] as ShardModel;
    const isResumed = this.#wasOwner(shard, before);
    // A move's target gets the next epoch. If the move is cancelled, the old owner resumes above that one.
    const expectedEpoch = isResumed ? resumedEpoch(model.epoch) : model.epoch + 1;
    if (epoch !== expectedEpoch) {
      this.#failOwner(shard, `${name} begins to serve epoch ${epoch} after epoch ${model.epoch}`);
    }

    this.#decisions.onServing(name, shard, model.epoch, isResumed);
    model.onServing(name, epoch, store);
    if (isResumed) {
      this.#onResumed(before as CommittedSlot);
    } else if (epoch > FIRST_EPOCH) {
      this.#onMoved(group, shard, epoch);
    }
  }

  /** Whether the slot's group was the last to serve the shard, which shows in the slot's epoch. */
  #wasOwner(shard: number, slot: CommittedSlot | undefined): boolean {
    return slot?.epoch === (this.models[shard] as ShardModel).epoch;
  }

  #onMoved(group: number, shard: number, epoch: number): void {
    const context = this.#context;
    const source = this.#groupWith(shard, epoch - 1, "frozen");
    context.mark("shardMoved");
    context.onProgress();
    this.#furthestOffsets.delete(shard);
    if (this.#formerOwners.has(`${shard} ${group}`)) context.mark("movedBack");
    this.#formerOwners.add(`${shard} ${source}`);
  }

  #onInstalled(group: number, shard: number, epoch: number, before: CommittedSlot | undefined): void {
    if (before?.state === "arriving" && before.parts >= 3) this.#context.mark("manyParts");
    this.#context.onStep("installed", this.#groupWith(shard, epoch - 1, "frozen"), group);
  }

  #onResumed(before: CommittedSlot): void {
    this.#context.mark("moveCancelled");
    if (before.state === "frozen") this.#context.mark("frozenResumed");
  }

  /** Returns the number of the group to which the shard moves from this epoch, or -1. */
  #targetOf(shard: number, epoch: number): number {
    const name = this.#decisions.recordOf(shard, epoch)?.to?.name;
    return this.#groups.findIndex((_, number) => groupName(number) === name);
  }

  // ---- owners -------------------------------------------------------------------------------------------------------

  /** At most one group may serve a shard, and a running group must have all of it at its current epoch. */
  #checkOwner(shard: number): void {
    const { epoch } = this.models[shard] as ShardModel;
    const serving = this.#groups.filter(({ slots }) => slots.get(shard)?.state === "serving");
    if (serving.length > 1) return this.#failOwner(shard, `${serving.length} groups serve it`);
    const isWhole = this.#groups.some(({ slots, isOff }) => {
      const slot = slots.get(shard);
      return !isOff && slot?.epoch === epoch && (slot.state === "serving" || slot.state === "frozen");
    });
    if (epoch > 0 && !isWhole) this.#failOwner(shard, `no running group has it whole at epoch ${epoch}`);
  }

  #checkReplica(group: number, server: number, store: GroupStore, index: number, how: string): void {
    const own = summarize(store);
    const committed = this.#ledger(group).summaries.get(index);
    if (committed === undefined || own === committed) return;
    const who = `server ${server} of ${groupName(group)} ${how} entry ${index}`;
    this.#context.fail("shardOwner", `${who}, and holds [${own}] instead of [${committed}]`);
  }

  #failOwner(shard: number, message: string): void {
    this.#context.fail("shardOwner", `shard ${shard}: ${message}; ${this.describe(shard)}`);
  }

  /** Lists a shard's committed state in each group. */
  describe(shard: number): string {
    const places = this.#groups.flatMap(({ slots, isOff }, group) => {
      const slot = slots.get(shard);
      return slot ? `${slot.state} in ${groupName(group)}${isOff ? " (off)" : ""} at epoch ${slot.epoch}` : [];
    });
    return `it is ${places.join(", ") || "in no group"}`;
  }

  /** Returns the number of the group that has the shard in one of these states, or -1. */
  #groupWith(shard: number, epoch: number, ...states: ShardState[]): number {
    return this.#groups.findIndex(({ slots }) => {
      const slot = slots.get(shard);
      return slot?.epoch === epoch && states.includes(slot.state);
    });
  }

  #ledger(group: number): Ledger {
    return this.#groups[group] as Ledger;
  }

  // ---- coverage -----------------------------------------------------------------------------------------------------

  /** Marks a retried write that gets its first result from the session, although the shard no longer serves here. */
  #markRetries(ledger: Ledger, entry: Entry<unknown>, results: Results): void {
    // An entry is one client's batch of commands, or a bundle of several batches. A batch's own `slots` are its
    // commands.
    for (const [b, batch] of batchesIn(entry as Entry<ShardCommand>).entries()) {
      const batchResults = entry[0] === EntryKind.bundle ? (results?.[b] as Results) : results;
      const commands = batch[BatchAt.slots];
      for (const [i, op] of commands.entries()) {
        if (this.#isRetryAfterFreeze(ledger, op, batchResults?.[i] ?? null)) this.#context.mark("retryAfterFreeze");
      }
    }
  }

  #isRetryAfterFreeze({ slots }: Ledger, op: ShardCommand | null, result: unknown): boolean {
    const isDataWrite = op?.[0] === ShardKind.routed && op[RoutedAt.shard] !== MAP_SHARD;
    if (!isDataWrite) return false;
    const isAnsweredBySession = !this.#executed.has(op) && result !== null;
    if (!isAnsweredBySession) return false;

    const slot = slots.get(op[RoutedAt.shard]);
    const isStillServing = slot?.state === "serving" && slot.epoch === op[RoutedAt.epoch];
    if (isStillServing) return false;
    const wasRefused = result instanceof Uint8Array && decode(result) === Outcome.moved;
    return !wasRefused;
  }

  #markHistories({ historyBytes, differingHistories }: Ledger, { slots }: GroupStore): void {
    for (const [shard, { epoch, state, store }] of slots) {
      if (state !== "frozen") continue;
      const key = `${shard} ${epoch}`;
      const bytes = store?.historyBytes ?? 0;
      const first = historyBytes.get(key);
      if (first === undefined) {
        historyBytes.set(key, bytes);
      } else if (first !== bytes && !differingHistories.has(key)) {
        this.#context.mark("historyDiffered");
        differingHistories.add(key);
      }
    }
  }
}

/** Describes a replica's slots by the figures on which all replicas must agree. */
function summarize({ slots }: GroupStore): string {
  const parts: string[] = [];
  for (const [shard, { epoch, state, store, arrival }] of slots) {
    let content = "";
    if (store) {
      content = `, revision ${store.revision}, ${store.size} keys`;
    } else if (arrival) {
      content = `, ${arrival.received} bytes of attempt ${arrival.attempt}`;
    }
    parts.push(`shard ${shard} ${state} at epoch ${epoch}${content}`);
  }
  return parts.sort().join("; ");
}
