import { makeHistory, perform, type State } from "../harness/histories.js";
import type { Random } from "../../runtime/index.js";
import type { HistoryEvent, HistoryFunction, HistoryValue } from "../../sim/history.js";

// A checker too small to be wrong, and random histories for it.

interface Call {
  readonly f: HistoryFunction;
  readonly input: HistoryValue | undefined;
  readonly output: HistoryValue | undefined;
  readonly outcome: string;
  readonly call: number;
  readonly ret: number;
}

function explains(operation: Call, output: HistoryValue): boolean {
  if (operation.outcome === "open") return true;
  if (operation.f === "cas") return output === (operation.outcome === "ok");
  if (operation.f === "put" || operation.f === "append") return true;
  if (operation.f === "delete" && (operation.output ?? null) === null) return true;
  return JSON.stringify(output) === JSON.stringify(operation.output);
}

/** Whether something may have made its key absent. */
function deletes({ f, input, output, outcome }: Call): boolean {
  if (f === "delete") return output !== false;
  return outcome !== "fail" && (f === "put" ? input : f === "cas" ? (input as readonly unknown[])[1] : "") === null;
}

/** The highest version in the inputs and outputs. */
function highestIn(calls: readonly Call[]): number {
  return Math.max(0, ...Array.from(JSON.stringify(calls).matchAll(/"version":(\d+)/g), ([, digits]) => Number(digits)));
}

/**
 * Tries every order of the operations on every key. Where something was deleted, a key begins at any version above
 * those that it had: the history of the store tells which, that of the key does not.
 */
export function bruteForce(history: readonly HistoryEvent[]): boolean {
  const calls = new Map<string, Call[]>();
  history.forEach((event, call) => {
    if (event.type !== "invoke") return;
    const ret = history.findIndex((other, i) => i > call && other.process === event.process);
    const end = history[ret];
    const open = end === undefined || end.type === "info";
    if (end?.type === "fail" && event.f !== "cas") return;
    const list = calls.get(event.key) ?? [];
    calls.set(event.key, list);
    list.push({
      f: event.f,
      input: event.value,
      output: end?.value,
      call,
      outcome: open ? "open" : end.type,
      ret: open ? Infinity : ret,
    });
  });
  const hasDeletes = [...calls.values()].some((list) => list.some(deletes));
  const solve = (left: readonly Call[], state: State, last: number, top: number): boolean => {
    // `last`: the last version that the key had. `top`: no higher one is of interest.
    if (left.every((operation) => operation.outcome === "open")) return true;
    const deadline = Math.min(...left.map((operation) => operation.ret));
    return left.some((operation) => {
      if (operation.call > deadline) return false;
      const rest = left.filter((other) => other !== operation);
      const highest = state === null ? Math.max(last + 1, top) : last + 1;
      for (let first = last + 1; first <= highest; first++) {
        const [next, output] = perform(state, operation.f, operation.input, first);
        if (explains(operation, output) && solve(rest, next, next?.version ?? last, top)) return true;
      }
      return false;
    });
  };
  return [...calls.values()].every((list) => solve(list, null, 0, hasDeletes ? highestIn(list) : 0));
}

const MENUS: readonly (readonly HistoryFunction[])[] = [
  ["get", "put"],
  ["get", "put", "cas"],
  ["get", "append"],
  ["get", "put", "append"],
  ["get", "get", "put", "append", "cas", "delete"],
  ["put", "append", "cas", "delete"],
  ["get", "put", "delete"],
  ["put", "delete", "cas"],
  ["get", "append", "delete"],
  ["get", "put", "append", "delete"],
  ["read", "putif", "put", "append", "delete"],
  ["get", "read", "append"],
  ["get", "read", "append", "put", "delete"],
  ["get", "read", "put", "append", "cas", "delete", "putif"],
];

/**
 * A short history of a true store, with lost answers; two of three then get an answer or more changed, so that some are
 * linearizable and some are not.
 */
export function randomHistory(random: Random): HistoryEvent[] {
  const menu = MENUS[random.int(0, MENUS.length - 1)] as readonly HistoryFunction[];
  const values = ["a", "b", "ab", "ba", "", "aa"].slice(0, random.int(1, 6));
  const mix: Partial<Record<HistoryFunction, number>> = {};
  for (const f of menu) mix[f] = (mix[f] ?? 0) + 1;
  const size = { operations: random.int(3, 8), clients: random.int(2, 7), keys: random.next() < 0.1 ? 2 : 1 };
  const unknown = Math.max(0, random.next() * 0.6 - 0.2);
  const workload = { ...size, mix, values: [...values, ...values, null], think: random.next() * 20, unknown };
  const history = makeHistory(random, workload)
    // Some never return, and a delete need not say whether there was something.
    .filter(({ type }) => type !== "info" || random.next() < 0.7)
    .map((event) => (event.f === "delete" && random.next() < 0.3 ? { ...event, value: null } : event));
  for (let i = random.int(0, 3); i > 0; i--) mutate(random, history, values);
  return history;
}

/** Changes one answer: another value read, another version, the opposite of yes or no. */
function mutate(random: Random, history: HistoryEvent[], values: readonly string[]): void {
  const at = random.int(0, history.length - 1);
  const event = history[at] as HistoryEvent;
  const value = (): string => values[random.int(0, values.length - 1)] as string;
  const set = (next: Partial<HistoryEvent>): void => void (history[at] = { ...event, ...next });
  if (event.type !== "ok" && event.type !== "fail") return;
  if (event.f === "cas") {
    set({ type: event.type === "ok" ? "fail" : "ok" });
  } else if (event.f === "get") {
    set({ value: random.next() < 0.2 ? null : value() + (random.next() < 0.4 ? value() : "") });
  } else if (event.f === "read") {
    set({ value: random.next() < 0.2 ? null : { value: value(), version: random.int(1, 4) } });
  } else if (event.f === "delete") {
    set({ value: random.next() < 0.5 });
  } else if (event.f === "putif") {
    set({ value: { ok: random.next() < 0.5, version: random.int(0, 4) } });
  } else if (random.next() < 0.3) {
    set({ type: "fail" });
  }
}
