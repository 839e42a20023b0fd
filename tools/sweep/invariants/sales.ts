// Checks the transactions that increment keys at their commit. In a simulated run, buyers make such sales
// (workload/sale.ts), and this file compares their planned steps and their outcomes with the reference model's
// revisions. It never looks at a command, so it also checks how the client builds one.

import type { Int64 } from "../../../kvraft/internal.js";
import { ACCOUNTS, type SaleStep } from "../plan/workers.js";
import type { KeyState, ModelStore, Revision } from "./model-store.js";

/** The prefix under which each sale puts a key of its own. */
const ORDERS = `${ACCOUNTS}orders/`;

/** One call in the transaction of a sale. */
type Call = Exclude<SaleStep, { kind: "spread" }>;

interface Bound {
  readonly key: string;
  /** The value that the increment found. */
  readonly value: number;
}

export interface Sale {
  /** The key of its order. */
  readonly order: string;
  readonly steps: readonly Call[];
  /** The values that the last attempt has read, by the position of the step. */
  readonly seen: Map<number, string>;
  /** The outcome reported to the client. "open" means that it got no result, or an unknown outcome. */
  outcome: "done" | "not done" | "open";
  /** The bound that the client was told of, and the store's revisions when its call began and ended. */
  refusal?: Bound & { readonly began: number; readonly ended: number };
}

/** A key as a sale leaves it. The lease "new" is one that the sale grants. */
interface Counter {
  readonly value: string;
  readonly lease: Int64 | "new";
}

/** What a sale does if it runs alone at one revision. */
interface Effect {
  /** Null means that the sale deletes the key. */
  readonly writes: Map<string, Counter | null>;
  /** The increments that fall outside their bounds. The steps that follow one on its key have no meaning. */
  readonly bounds: Bound[];
  /** Describes the first read whose result the client has seen differently. */
  wrongRead?: string;
}

/** All sales of a run. Each must have been applied as often as its outcome says, whole, and within its bounds. */
export class Sales {
  readonly #all: Sale[] = [];

  begin(planned: readonly SaleStep[]): Sale {
    const steps = planned.flatMap(callsOf);
    const sale: Sale = { order: `${ORDERS}${this.#all.length}`, steps, seen: new Map(), outcome: "open" };
    this.#all.push(sale);
    return sale;
  }

  /** Returns a description of the violation, or null. */
  check(store: ModelStore): string | null {
    for (const sale of this.#all) {
      const problem = wrongOutcome(sale, store);
      if (problem !== null) return `the sale of ${sale.order} ${problem}`;
    }
    return this.#strayChange(store);
  }

  /** Apart from sales, only the expiry of a key may change what they write. */
  #strayChange({ revisions }: ModelStore): string | null {
    const written = new Set(this.#all.flatMap(({ steps }) => steps.flatMap(keysWrittenBy)));
    for (const { revision, before, after } of revisions) {
      if ([...after.keys()].some((key) => key.startsWith(ORDERS))) continue;
      for (const [key, item] of after) {
        const isExpiry = item === null && before.get(key)?.lease !== 0;
        if (written.has(key) && !isExpiry) return `revision ${revision} changes ${key}, but stores no order`;
      }
    }
    return null;
  }
}

const keysWrittenBy = (step: Call): string[] => (step.kind === "get" || step.kind === "deleteRange" ? [] : [step.key]);

function callsOf(step: SaleStep): Call[] {
  if (step.kind !== "spread") return [step];
  const { prefix, keys, count, value } = step;
  return Array.from({ length: count }, (_, i) => {
    const key = `${prefix}${i % keys}`;
    return value === undefined ? { kind: "increment", key, by: 1 } : { kind: "put", key, value };
  });
}

function wrongOutcome(sale: Sale, store: ModelStore): string | null {
  const { order, outcome } = sale;
  const [commit, ...repeated] = store.revisions.filter(({ after }) => after.has(order));
  if (repeated.length > 0) return `has happened ${repeated.length + 1} times`;
  if (commit === undefined) return outcome === "done" ? "was acknowledged, but is lost" : wrongRefusal(sale, store);
  return outcome === "not done" ? "has happened, but its client was told otherwise" : wrongCommit(sale, commit, store);
}

function wrongCommit(sale: Sale, commit: Revision, store: ModelStore): string | null {
  const { revision } = commit;
  const before = itemsAt(store, revision - 1);
  const after = itemsAt(store, revision);
  const { writes, bounds, wrongRead } = effectOf(sale, before);
  const [bound] = bounds;
  if (bound !== undefined) return `has passed a bound of ${bound.key}, from ${bound.value}`;
  if (wrongRead !== undefined) return wrongRead;
  for (const [key, expected] of writes) {
    const item = after.get(key);
    const hasNewLease = item !== undefined && item.lease !== 0 && item.lease !== before.get(key)?.lease;
    const found = describe(item && { value: item.value as string, lease: hasNewLease ? "new" : item.lease });
    if (found !== describe(expected)) return `leaves ${found} in ${key}, in place of ${describe(expected)}`;
  }
  const stray = [...commit.after.keys()].find((key) => key !== sale.order && !writes.has(key));
  return stray === undefined ? null : `changes ${stray}, which none of its steps writes`;
}

/** A refusal is right if some revision during the call explains both the bound and all that the sale has read. */
function wrongRefusal(sale: Sale, store: ModelStore): string | null {
  if (sale.refusal === undefined) return null;
  const { key, value, began, ended } = sale.refusal;
  for (let revision = began; revision <= ended; revision++) {
    const { bounds, wrongRead } = effectOf(sale, itemsAt(store, revision));
    if (wrongRead === undefined && bounds.some((bound) => bound.key === key && bound.value === value)) return null;
  }
  return `was refused because ${key} was ${value}, which no revision from ${began} to ${ended} explains`;
}

function effectOf({ steps, seen }: Sale, items: ReadonlyMap<string, KeyState>): Effect {
  const effect: Effect = { writes: new Map(), bounds: [] };
  const { writes, bounds } = effect;
  for (const [i, step] of steps.entries()) {
    if (step.kind === "deleteRange") {
      const { prefix, after = "" } = step;
      const keys = [...items.keys(), ...writes.keys()].filter((key) => key.startsWith(prefix) && key > after);
      for (const key of keys) writes.set(key, null);
      continue;
    }
    const { key } = step;
    if (bounds.some((bound) => bound.key === key)) continue;
    const counter = writes.has(key) ? writes.get(key) : (items.get(key) as Counter | undefined);
    switch (step.kind) {
      case "get": {
        const value = counter?.value ?? "";
        if (seen.has(i) && seen.get(i) !== value) {
          effect.wrongRead ??= `has read ${key} = "${seen.get(i)}", not "${value}"`;
        }
        break;
      }
      case "put":
        writes.set(key, { value: String(step.value), lease: 0 });
        break;
      case "delete":
        writes.set(key, null);
        break;
      case "increment": {
        const { by, atLeast = -Infinity, atMost = Infinity, ttlMs } = step;
        const value = Number(counter?.value ?? 0);
        if (value + by < atLeast || value + by > atMost) {
          bounds.push({ key, value });
        } else {
          writes.set(key, { value: String(value + by), lease: counter?.lease ?? (ttlMs === undefined ? 0 : "new") });
        }
      }
    }
  }
  return effect;
}

function itemsAt(store: ModelStore, revision: number): Map<string, KeyState> {
  return new Map(store.at(revision, ACCOUNTS).map((item) => [item.key, item]));
}

function describe(counter: Counter | null | undefined): string {
  if (!counter) return "nothing";
  const { value, lease } = counter;
  return `${value} with ${lease === 0 ? "no lease" : lease === "new" ? "a new lease" : `lease ${lease}`}`;
}
