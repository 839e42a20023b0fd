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
// The oracle checks committed state. A group's committed state is that of the first replica
// to apply each entry, and the engine's oracle proves that such an entry is durable on a majority. The oracle follows
// each command of those entries, so it needs no scan. Every other replica must reach the same slots at the same index,
// whether by applying entries, by installing a snapshot or by restarting. So an invariant of the committed state also
// holds for whichever replica leads next.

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
  /** Whether the plan has damaged a part so far. */
  hasDamagedParts(): boolean;
}

/** A shard's committed state in one group. */
export interface Copy {
  readonly epoch: number;
  readonly state: ShardState;
  /** The parts of the current attempt that have been committed. */
  parts: number;
  readonly attempt: number;
}

/** The committed state of one group. */
class Ledger {
  readonly copies = new Map<number, Copy>();
  /** A summary of all slots after each entry. */
  readonly summaries = new Map<number, string>();
  /**
   * How many bytes of earlier revisions the first replica kept of each frozen shard, by shard and epoch. Other replicas
   * may keep more or fewer.
   */
  readonly histories = new Map<string, number>();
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
  readonly #decisions: Decisions;
  /**
   * The commands that the state machine has executed for the current entry. The entry's other commands were answered by
   * the session layer, as retries are.
   */
  readonly #executed = new Set<unknown>();
  /** "SHARD GROUP" for each group that has given a shard away. */
  readonly #formerOwners = new Set<string>();

  constructor(shards: number, groups: number, context: OracleContext) {
    this.models = Array.from({ length: shards }, (_, shard) => new ShardModel(shard, context));
    this.#groups = Array.from({ length: groups }, () => new Ledger());
    this.#context = context;
    this.#decisions = new Decisions((message) => context.fail("shardDecision", message));
  }

  copiesOf(group: number): ReadonlyMap<number, Copy> {
    return this.#ledger(group).copies;
  }

  /** Records that a group is switched off or on. A group that is off holds no shard that counts. */
  setOff(group: number, isOff: boolean): void {
    this.#ledger(group).isOff = isOff;
    for (const shard of this.models.keys()) this.#checkOwner(shard);
  }

  /**
   * Whether a replica is the first to execute the `count`th command of an entry. An entry is applied in slices, so
   * replicas may overtake each other within it.
   */
  isFirst(group: number, index: number, count: number): boolean {
    const ledger = this.#ledger(group);
    if (index <= ledger.lastApplied || count <= ledger.commands) return false;
    ledger.commands = count;
    return true;
  }

  /** Follows one command of the map's group, when the first replica has executed it. */
  onMapWrite(store: GroupStore, op: WriteOp | ShardCommand, { rules }: ApplyContext): void {
    // `rules` is the cluster version in force.
    this.#decisions.onCommand(store, op, rules);
  }

  /** Follows one command, when the first replica has executed it. */
  onCommand(group: number, store: GroupStore, op: ShardCommand, context: ApplyContext, result: unknown): void {
    this.#executed.add(op);
    if (op[0] === ShardKind.routed && op[RoutedAt.shard] !== MAP_SHARD) {
      this.#onWrite(group, store, op, context, result);
    }
    if (op[0] === ShardKind.install) {
      this.#onPart(
        group,
        op[InstallAt.shard],
        op[InstallAt.epoch],
        op[InstallAt.offset] + op[InstallAt.bytes].length,
        result,
      );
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
    for (const [shard, { state, epoch }] of this.copiesOf(group)) {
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
    const copy = this.copiesOf(group).get(shard);
    const isServing = copy?.state === "serving" && copy.epoch === epoch;
    const name = groupName(group);
    // A string result means that the group has refused the write.
    if (isServing === (typeof result === "string")) {
      const what = isServing ? `answers "${String(result)}" to` : "applies";
      return this.#failOwner(shard, `${name} ${what} a write at epoch ${epoch}`);
    }
    if (!isServing) return this.#context.mark("writeMoved");
    if (this.#groupWith(shard, epoch + 1, "arriving") >= 0) this.#context.mark("writeDuringCopy");

    const model = this.models[shard] as ShardModel;
    const keysBefore = model.store.items.size;
    model.onWrite(name, op, context, result as WriteResult, store.slots.get(shard)?.store as KvStore);
    if (model.store.items.size <= keysBefore) return;
    let total = 0;
    for (const [each, slot] of store.slots) if (each !== MAP_SHARD) total += slot.store?.size ?? 0;
    if (total > context.limits.keys) {
      this.#context.fail(
        "shardLimits",
        `a write to shard ${shard} gives ${name} ${total} keys; its limit is ${context.limits.keys}`,
      );
    }
  }

  /** Follows the install of a part that ends at the offset `end`. A result equal to `end` asks for the next part. */
  #onPart(group: number, shard: number, epoch: number, end: number, result: unknown): void {
    const copy = this.copiesOf(group).get(shard);
    if (result === Outcome.superseded) {
      this.#context.mark("attemptSuperseded");
    } else if (result === Outcome.damaged) {
      if (!this.#context.hasDamagedParts()) {
        this.#failOwner(shard, `${groupName(group)} has received parts that are no snapshot`);
      }
    } else if (copy !== undefined && copy.epoch >= epoch && copy.state !== "arriving") {
      this.#context.mark("lateInstall");
    } else if (result === end && epoch > 1) {
      if (copy?.state === "arriving") copy.parts++;
      this.#context.onStep("part", this.#groupWith(shard, epoch - 1, "serving", "frozen"), group);
    }
  }

  /** Records the slots that a command has changed, and checks their shards. */
  #followSlots(group: number, { slots }: GroupStore): void {
    const { copies } = this.#ledger(group);
    const name = groupName(group);
    for (const [shard, model] of this.models.entries()) {
      const known = copies.get(shard);
      const slot = slots.get(shard);
      const attempt = slot?.arrival?.attempt ?? 0;
      if (known?.epoch === slot?.epoch && known?.state === slot?.state && attempt === (known?.attempt ?? 0)) continue;
      if (slot === undefined) return this.#failOwner(shard, `${name} has forgotten its epoch`);
      const { epoch, state, store } = slot;
      // The group already had the current epoch. If it begins to serve again, a move was cancelled.
      const wasOwner = known?.epoch === model.epoch;
      copies.set(shard, { epoch, state, attempt, parts: 1 });
      this.#context.note(
        `shard ${shard} is ${state} in ${name} at epoch ${epoch}${attempt > 0 ? `, attempt ${attempt}` : ""}`,
      );
      if (state === "arriving" && known?.state === "arriving") this.#context.mark("attemptReplaced");
      if (state === "frozen") this.#context.onStep("frozen", group, this.#targetOf(shard, epoch));
      if (state === "gone" && known?.state === "installed") this.#context.mark("installedDropped");
      if (epoch > 1 && known?.state !== "installed" && (state === "installed" || (state === "serving" && !wasOwner))) {
        this.#onInstalled(group, shard, epoch, known);
      }
      if (state === "serving") {
        if (epoch !== (wasOwner ? resumedEpoch(model.epoch) : model.epoch + 1)) {
          this.#failOwner(shard, `${name} begins to serve epoch ${epoch} after epoch ${model.epoch}`);
        }
        this.#decisions.onServing(name, shard, model.epoch, wasOwner);
        model.onInstalled(name, epoch, store as KvStore);
        if (wasOwner) {
          this.#onResumed(known);
        } else if (epoch > 1) {
          this.#onMoved(group, shard, epoch, known);
        }
      }
      this.#checkOwner(shard);
    }
  }

  #onMoved(group: number, shard: number, epoch: number, before: Copy | undefined): void {
    const context = this.#context;
    const source = this.#groupWith(shard, epoch - 1, "frozen");
    context.mark("shardMoved");
    // At cluster version 2, the source freezes the shard before the copy begins, so the target skips "installed".
    if (before?.state !== "installed") context.mark("frozenFirst");
    if (this.#formerOwners.has(`${shard} ${group}`)) context.mark("movedBack");
    this.#formerOwners.add(`${shard} ${source}`);
  }

  #onInstalled(group: number, shard: number, epoch: number, before: Copy | undefined): void {
    if (before?.state === "arriving" && before.parts >= 3) this.#context.mark("manyParts");
    this.#context.onStep("installed", this.#groupWith(shard, epoch - 1, "frozen"), group);
  }

  #onResumed(before: Copy): void {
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
    const serving = this.#groups.filter(({ copies }) => copies.get(shard)?.state === "serving");
    if (serving.length > 1) return this.#failOwner(shard, `${serving.length} groups serve it`);
    const isWhole = this.#groups.some(({ copies, isOff }) => {
      const copy = copies.get(shard);
      return !isOff && copy?.epoch === epoch && (copy.state === "serving" || copy.state === "frozen");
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
    const places = this.#groups.flatMap(({ copies, isOff }, group) => {
      const copy = copies.get(shard);
      return copy ? `${copy.state} in ${groupName(group)}${isOff ? " (off)" : ""} at epoch ${copy.epoch}` : [];
    });
    return `it is ${places.join(", ") || "in no group"}`;
  }

  /** Returns the number of the group that has the shard in one of these states, or -1. */
  #groupWith(shard: number, epoch: number, ...states: ShardState[]): number {
    return this.#groups.findIndex(({ copies }) => {
      const copy = copies.get(shard);
      return copy?.epoch === epoch && states.includes(copy.state);
    });
  }

  #ledger(group: number): Ledger {
    return this.#groups[group] as Ledger;
  }

  // ---- coverage -----------------------------------------------------------------------------------------------------

  /** Marks a retried write that gets its first result from the session, although the shard no longer serves here. */
  #markRetries({ copies }: Ledger, entry: Entry<unknown>, results: Results): void {
    for (const [b, batch] of batchesIn(entry as Entry<ShardCommand>).entries()) {
      const own = entry[0] === EntryKind.bundle ? (results?.[b] as Results) : results;
      for (const [i, op] of batch[BatchAt.slots].entries()) {
        if (op?.[0] !== ShardKind.routed || op[RoutedAt.shard] === MAP_SHARD || this.#executed.has(op)) continue;
        const copy = copies.get(op[RoutedAt.shard]);
        const result = own?.[i] ?? null;
        if (result === null || (copy?.state === "serving" && copy.epoch === op[RoutedAt.epoch])) continue;
        if (!(result instanceof Uint8Array) || decode(result) !== Outcome.moved) this.#context.mark("retryAfterFreeze");
      }
    }
  }

  #markHistories({ histories }: Ledger, { slots }: GroupStore): void {
    for (const [shard, { epoch, state, store }] of slots) {
      if (state !== "frozen") continue;
      const key = `${shard} ${epoch}`;
      const bytes = store?.historyBytes ?? 0;
      const first = histories.get(key) ?? bytes;
      if (first >= 0 && first !== bytes) this.#context.mark("historyDiffered");
      // A negative number keeps the same difference from being counted again.
      histories.set(key, first === bytes ? first : -1);
    }
  }
}

/** Describes a replica's slots by the figures on which all replicas must agree. */
function summarize({ slots }: GroupStore): string {
  const parts: string[] = [];
  for (const [shard, { epoch, state, store, arrival }] of slots) {
    const content = store
      ? `, revision ${store.revision}, ${store.size} keys`
      : arrival
        ? `, ${arrival.received} bytes of attempt ${arrival.attempt}`
        : "";
    parts.push(`shard ${shard} ${state} at epoch ${epoch}${content}`);
  }
  return parts.sort().join("; ");
}
