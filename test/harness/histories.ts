import type { Random } from "../../runtime/index.js";
import { HistoryRecorder, type HistoryEvent, type HistoryFunction, type HistoryValue } from "../../sim/index.js";

/** The parameters of a generated history. Times are in milliseconds. */
export interface Workload {
  readonly operations: number;
  readonly clients: number;
  readonly keys: number;
  /** The relative weight of each kind of operation. */
  readonly mix: Partial<Record<HistoryFunction, number>>;
  /** The values to put, with null for an absent one. By default every value is unique, as in the labs: "x 3 17 y". */
  readonly values?: readonly (string | null)[];
  /** The maximum pause between a client's operations. Pauses are uniformly distributed. */
  readonly think: number;
  /** The fraction of operations that get no reply. Half of those take effect, some of them much later. */
  readonly unknown: number;
}

/** The state of one key, or null if it is absent. */
export type State = { readonly value: string; readonly version: number } | null;

/** Applies an operation, and returns the key's new state and the result. A new key begins at version `first`. */
export function perform(
  state: State,
  f: HistoryFunction,
  input: HistoryValue | undefined,
  first: number,
): [State, HistoryValue] {
  const next = state === null ? first : state.version + 1;
  const write = (value: string | null): State => (value === null ? null : { value, version: next });
  if (f === "get") return [state, state?.value ?? null];
  if (f === "read") return [state, state];
  if (f === "put") return [write(input as string | null), null];
  if (f === "append") return [write((state?.value ?? "") + (input as string)), null];
  if (f === "delete") return [null, state !== null];
  if (f === "cas") {
    const [expected, value] = input as readonly [string | null, string | null];
    return (state?.value ?? null) === expected ? [write(value), true] : [state, false];
  }
  const { value, version } = input as { value: string; version: number };
  const stored = state?.version ?? 0;
  return stored === version ? [write(value), { ok: true, version: next }] : [state, { ok: false, version: stored }];
}

/** Generates a linearizable history, by letting each operation take effect at a random moment within its interval. */
export function makeHistory(random: Random, workload: Workload): HistoryEvent[] {
  const agenda: { at: number; run: () => void }[] = [];
  let now = 0;
  const after = (ms: number, run: () => void): void => {
    const at = now + ms;
    let i = agenda.length;
    while (i > 0 && (agenda[i - 1] as { at: number }).at < at) i--;
    agenda.splice(i, 0, { at, run });
  };
  const recorder = new HistoryRecorder({ now: () => now });
  const states = new Map<string, State>();
  /** The highest version of any deleted key. New keys begin above it. */
  let deletedVersion = 0;
  const menu = Object.entries(workload.mix) as [HistoryFunction, number][];
  const weight = menu.reduce((sum, [, part]) => sum + part, 0);
  let left = workload.operations;

  const input = (client: number, f: HistoryFunction, key: string): HistoryValue | undefined => {
    const { values } = workload;
    const value = (): string | null =>
      values === undefined ? `x ${client} ${left} y` : (values[random.int(0, values.length - 1)] as string | null);
    if (f === "put") return value();
    if (f === "append") return value() ?? "";
    if (f === "cas") return [value(), value()];
    if (f === "putif") {
      return { value: value() ?? "", version: Math.max(0, (states.get(key)?.version ?? 0) - random.int(0, 1)) };
    }
    return undefined;
  };
  const start = (client: number): void => {
    if (left-- <= 0) return;
    let dice = random.next() * weight;
    const f = menu.find(([, part]) => (dice -= part) < 0)?.[0] ?? "get";
    const key = `k${random.int(1, workload.keys)}`;
    const argument = input(client, f, key);
    const token = recorder.invoke(client, f, key, argument);
    const goOn = (): void => after(random.next() * workload.think, () => start(client));
    const happen = (): HistoryValue => {
      const before = states.get(key) ?? null;
      const [state, output] = perform(before, f, argument, deletedVersion + 1);
      if (before !== null && state === null) deletedVersion = Math.max(deletedVersion, before.version);
      states.set(key, state);
      return output;
    };
    if (random.next() < workload.unknown) {
      if (random.next() < 0.5) after(random.next() ** 4 * 2000, happen);
      after(100, () => {
        recorder.info(token);
        goOn();
      });
      return;
    }
    after(random.next() * 10, () => {
      const output = happen();
      after(random.next() * 10, () => {
        if (f === "cas" && output === false) {
          recorder.fail(token);
        } else {
          recorder.ok(token, f === "cas" || f === "put" || f === "append" ? argument : output);
        }
        goOn();
      });
    });
  };
  for (let client = 0; client < workload.clients; client++) after(random.next() * 10, () => start(client));
  for (let next = agenda.pop(); next; next = agenda.pop()) {
    now = next.at;
    next.run();
  }
  return recorder.events;
}

/**
 * Returns a copy in which one late read returns what an earlier read of its key saw. The copy is usually not
 * linearizable.
 */
export function spoil(random: Random, history: readonly HistoryEvent[]): HistoryEvent[] {
  const copy = [...history];
  const reads = copy.flatMap((event, i) =>
    event.type === "ok" && (event.f === "get" || event.f === "read") ? [i] : [],
  );
  for (;;) {
    const late = reads[random.int(Math.floor(reads.length * 0.9), reads.length - 1)] as number;
    const victim = copy[late] as HistoryEvent;
    const sources = reads.filter(
      (i) => i < late && (copy[i] as HistoryEvent).key === victim.key && (copy[i] as HistoryEvent).f === victim.f,
    );
    const source = copy[sources[Math.max(0, sources.length - random.int(20, 60))] ?? late] as HistoryEvent;
    if (JSON.stringify(source.value) === JSON.stringify(victim.value)) continue;
    copy[late] = { ...victim, value: source.value };
    return copy;
  }
}
