import { KvStore, OpKind, QueryKind, type Value, type WriteOp } from "../../kvraft/internal.js";
import type { Random } from "../../runtime/index.js";
import { NO_LIMITS } from "../../service/internal.js";
import type { HistoryEvent, HistoryFunction, HistoryRange, HistoryStep, HistoryValue } from "../../sim/index.js";

// Histories whose answers name their revisions, as the real store gives them.

type Row = readonly [key: string, value: Value, version: number];
interface Answer {
  readonly value?: HistoryValue | undefined;
  readonly revision: number;
  readonly isNo?: boolean;
}

const RULES = { rules: 1, limits: NO_LIMITS };

/** The real store, asked in the words of a history. */
export class AskedStore {
  readonly store = new KvStore();
  #lease = 0;

  #write(op: WriteOp): readonly [revision: number, effect: number] {
    const result = this.store.apply(op, RULES) as number | readonly [number, number];
    return typeof result === "number" ? [Math.abs(result), result] : result;
  }

  #entry(key: string): Row | null {
    return (this.store.query([QueryKind.entry, key, 0]) as [number, Row | null])[1];
  }

  /** A key whose time is over, if there is one with a time. */
  expire(which: number): boolean {
    const leases = [...this.store.leases.each()];
    const lease = leases[which % leases.length]?.id;
    return lease !== undefined && this.store.apply([OpKind.revoke, lease], RULES) === 1;
  }

  ask(f: HistoryFunction, key: string, input?: HistoryValue): Answer {
    const { revision } = this.store;
    const row = this.#entry(key);
    const put = (value: string | null): number =>
      this.#write(value === null ? [OpKind.delete, key] : [OpKind.put, key, value])[0];
    switch (f) {
      case "get":
        return { value: row === null ? null : (row[1] as string), revision };
      case "read":
        return { value: row && { value: row[1] as string, version: row[2] }, revision };
      case "put":
        return { revision: put(input as string | null) };
      case "append":
        return { revision: this.#write([OpKind.append, key, input as string])[0] };
      case "cas": {
        const [expected, value] = input as readonly [string | null, string | null];
        return (row?.[1] ?? null) === expected ? { value: input, revision: put(value) } : { revision, isNo: true };
      }
      case "delete": {
        const [after, effect] = this.#write([OpKind.delete, key]);
        return { value: effect > 0, revision: after };
      }
      case "putif": {
        const { value, version } = input as { value: string; version: number };
        const [after, effect] = this.#write([OpKind.putIf, key, value, version]);
        return { value: { ok: effect > 0, version: Math.abs(effect) }, revision: after };
      }
      case "putfor": {
        const { value, ttlMs } = input as { value: string; ttlMs: number };
        return { revision: this.#write([OpKind.putFor, key, value, ++this.#lease, ttlMs])[0] };
      }
      case "list": {
        const answer = this.store.query([QueryKind.list, key, "", "", 0, false, 0]) as unknown as [
          number,
          Row[],
          boolean,
        ];
        const entries = answer[1].map(([one, value, version]) => [one, value as string, version] as const);
        return { value: { entries, more: answer[2] }, revision: answer[0] };
      }
      case "deleterange": {
        const { from = "", before = "" } = (input as HistoryRange | undefined) ?? {};
        const [after, count] = this.#write([OpKind.deleteRange, key, from, before]);
        return { value: count, revision: after };
      }
      case "txn":
        return this.#transact(input as readonly HistoryStep[]);
      case "others":
        return { revision };
    }
  }

  #transact(steps: readonly HistoryStep[]): Answer {
    const seen = steps.map(([kind, key, value]): HistoryStep =>
      kind === "w" ? [kind, key, value] : [kind, key, (this.#entry(key)?.[1] as string | undefined) ?? null],
    );
    const writes = steps.flatMap(([kind, key, value]) =>
      kind === "r" ? [] : [value === null ? ([OpKind.delete, key] as const) : ([OpKind.put, key, value] as const)],
    );
    const [, revision] = this.store.apply([OpKind.transaction, [], writes, []], RULES) as unknown as [boolean, number];
    return { value: seen, revision };
  }
}

export interface Shape {
  readonly operations: number;
  readonly clients: number;
  readonly keys: number;
  readonly unknown: number;
  /** How often the time of a key is over, per operation. */
  readonly expiry: number;
  readonly values?: readonly string[];
}

const MENU = "get get read put append cas delete putif putfor list deleterange txn txn".split(" ") as HistoryFunction[];

/** What clients saw of a true store. */
export function revisedHistory(random: Random, shape: Shape): HistoryEvent[] {
  const asked = new AskedStore();
  const events: HistoryEvent[] = [];
  const key = (): string => `k${random.int(1, shape.keys)}`;
  let written = 0;
  const value = (): string => shape.values?.[random.int(0, shape.values.length - 1)] ?? `v${++written};`;
  const inputOf = (f: HistoryFunction, one: string): HistoryValue | undefined => {
    const row = asked.store.query(one);
    if (f === "put" || f === "append") return value();
    if (f === "cas") return [random.next() < 0.6 ? ((row?.[0] as string | undefined) ?? null) : value(), value()];
    if (f === "putif") return { value: value(), version: Math.max(0, (row?.[1] ?? 0) - random.int(0, 1)) };
    if (f === "putfor") return { value: value(), ttlMs: 1000 };
    if (f !== "txn") return undefined;
    const keys = [...new Set([key(), key(), key()])];
    const reads = keys.slice(0, 2).map((each): HistoryStep => ["r", each, null]);
    return [...reads, ...keys.slice(1).map((each): HistoryStep => ["w", each, random.next() < 0.2 ? null : value()])];
  };
  interface Open {
    readonly process: number;
    readonly invoke: HistoryEvent;
    answer?: Answer;
    isLost: boolean;
  }
  const open: Open[] = [];
  let left = shape.operations;
  let process = shape.clients;
  const free = Array.from({ length: shape.clients }, (_, i) => i);
  for (let time = 1; left > 0 || open.some(({ isLost }) => !isLost); time++) {
    if (random.next() < shape.expiry) asked.expire(random.int(0, 99));
    const client = random.int(0, free.length + open.length - 1);
    if (client < free.length) {
      if (left-- <= 0) continue;
      const [mine] = free.splice(client, 1) as [number];
      const f = MENU[random.int(0, MENU.length - 1)] as HistoryFunction;
      const one = f === "list" || f === "deleterange" ? "k" : f === "txn" ? "" : key();
      const range = f === "deleterange" ? { from: key(), before: `${key()}~` } : undefined;
      const invoke = { process: mine, type: "invoke", f, key: one, value: range ?? inputOf(f, one), time } as const;
      events.push(invoke);
      open.push({ process: mine, invoke, isLost: random.next() < shape.unknown });
      continue;
    }
    const at = client - free.length;
    const call = open[at] as Open;
    const { f, key: one, value: input } = call.invoke;
    if (call.isLost) {
      // It happens now, or never. Its client has gone on.
      if (random.next() < 0.5) asked.ask(f, one, input);
      events.push({ ...call.invoke, type: "info", time });
      free.push(process++);
      open.splice(at, 1);
    } else if (call.answer === undefined) {
      call.answer = asked.ask(f, one, input);
    } else {
      const { value: output, revision, isNo } = call.answer;
      events.push({ ...call.invoke, type: isNo === true ? "fail" : "ok", value: output, revision, time });
      free.push(call.process);
      open.splice(at, 1);
    }
  }
  return events;
}

interface Call {
  readonly invoke: HistoryEvent;
  readonly end: HistoryEvent | undefined;
  readonly from: number;
  readonly to: number;
}

/** What to do with the store: an operation of the history, or to end the time of one of its keys. */
type Move = Call | number;

/** Tries every order of the operations, and every moment at which the time of a key can be over, on the real store. */
export function explainsRevisions(history: readonly HistoryEvent[]): boolean {
  const calls = history.flatMap((invoke, from): Call[] => {
    if (invoke.type !== "invoke") return [];
    const to = history.findIndex((one, i) => i > from && one.process === invoke.process);
    const end = history[to];
    return [{ invoke, end, from, to: end === undefined || end.type === "info" ? Infinity : to }];
  });
  const solve = (done: readonly Move[], left: readonly Call[]): boolean => {
    if (left.every(({ to }) => to === Infinity)) return true;
    const deadline = Math.min(...left.map(({ to }) => to));
    const again = (): AskedStore => {
      const asked = new AskedStore();
      for (const move of done) {
        if (typeof move === "number") {
          asked.expire(move);
        } else {
          asked.ask(move.invoke.f, move.invoke.key, move.invoke.value);
        }
      }
      return asked;
    };
    const asked = again();
    const { leases, revision } = asked.store;
    for (const call of left) {
      const { invoke, end, from, to } = call;
      if (from > deadline || (to !== Infinity && Math.abs((end?.revision as number) - revision) > 1)) continue;
      const { value, revision: at, isNo = false } = again().ask(invoke.f, invoke.key, invoke.value);
      const isExplained =
        to === Infinity
          ? at > revision
          : at === end?.revision && (invoke.f === "cas" ? isNo === (end.type === "fail") : isSame(value, end.value));
      const rest = left.filter((other) => other !== call);
      if (isExplained && solve([...done, call], rest)) return true;
    }
    return Array.from({ length: leases.size }, (_, i) => i).some((which) => solve([...done, which], left));
  };
  return solve([], calls);
}

const isSame = (one: unknown, other: unknown): boolean => JSON.stringify(one ?? null) === JSON.stringify(other ?? null);

/** Changes an answer: another value, or another revision. */
export function spoilRevisions(random: Random, history: readonly HistoryEvent[]): HistoryEvent[] {
  const answers = history.flatMap((event, i) => (event.revision === undefined ? [] : [i]));
  const at = answers[random.int(0, Math.max(0, answers.length - 1))];
  return history.map((event, i) => {
    if (i !== at) return event;
    const others = history.filter(
      ({ type, f, value }) => type === "ok" && f === event.f && !isSame(value, event.value),
    );
    const { value } = others[random.int(0, Math.max(0, others.length - 1))] ?? {};
    if (value !== undefined && event.f !== "txn" && event.f !== "cas" && random.next() < 0.6) {
      return { ...event, value };
    }
    return { ...event, revision: Math.max(0, (event.revision as number) + random.int(0, 1) * 2 - 1) };
  });
}
