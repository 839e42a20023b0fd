// Records the calls of all Clerks in a `simulateStore` run, and checks them for linearizability at its end. "History"
// means this record of calls, not the store's past revisions.
//
// It is recorded below the Clerk's methods, where each call has become a command or a query, so that no write can
// escape it. A write that the checker's model of one key cannot express (a TTL, a lease, bytes, a range, a transaction)
// excludes its keys.

import { AppendAt, DeleteAt, DeleteRangeAt, EntryQueryAt, OpKind, QueryKind } from "../kvraft/internal.js";
import { isRefusal, touchedByWrite, TransactionAt } from "../kvraft/internal.js";
import type { KeyValue, Query, ReadResult, StoreClient, WriteOp } from "../kvraft/internal.js";
import { getOrMake, type Clock, type KvraftError } from "../runtime/index.js";
import type { InternalCallOptions, Reads } from "../service/internal.js";
import { checkLinearizable, type CheckResult } from "../sim/internal.js";
import type { HistoryEvent, HistoryEventType, HistoryValue } from "../sim/internal.js";

type Invocation = Pick<HistoryEvent, "f" | "key" | "value">;
type Completion = (type: HistoryEventType, value?: HistoryValue) => void;

/** Bounds the search to a fraction of a second for each key. */
const MAX_SEARCH_NODES = 200_000;

export class StoreHistory {
  readonly #clock: Clock;
  readonly #events = new Map<string, HistoryEvent[]>();
  readonly #excludedKeys = new Set<string>();
  readonly #excludedPrefixes = new Set<string>();
  #operations = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records all that a Clerk's client sends from now on. */
  attach(client: StoreClient): void {
    const submit = client.submit.bind(client);
    const query = client.query.bind(client);
    client.submit = (op, options) => {
      const result = submit(op, options);
      this.#recordWrite(op, result);
      return result;
    };
    client.query = (asked, options?: InternalCallOptions) => {
      const result = query(asked, options);
      this.#recordRead(asked, options?.reads, result);
      return result;
    };
  }

  check(): CheckResult {
    const prefixes = [...this.#excludedPrefixes];
    const included = [...this.#events].filter(([key]) => !prefixes.some((prefix) => key.startsWith(prefix)));
    const history = included.flatMap(([, events]) => events).sort((a, b) => a.time - b.time);
    // Unlike in etcd, a new key's version does not always start at 1: it starts above the versions of all deleted keys.
    // `othersDelete` tells the checker that keys outside this history may have been deleted too, so it accepts any
    // first version.
    return checkLinearizable(history, { othersDelete: true, missingAsEmpty: false, maxNodes: MAX_SEARCH_NODES });
  }

  #recordWrite(op: WriteOp, pending: Promise<unknown>): void {
    const invocation = invocationOf(op);
    if (invocation === null) return this.#exclude(op);
    if (this.#excludedKeys.has(invocation.key)) return;
    const complete = this.#invoke(invocation);
    pending.then(
      (result) => {
        if (isRefusal(result)) {
          complete("fail");
        } else {
          complete("ok", outputOf(op, result));
        }
      },
      (error: KvraftError) => complete(error.maybeApplied ? "info" : "fail"),
    );
  }

  #recordRead(query: Query, reads: Reads | undefined, pending: Promise<unknown>): void {
    const key = keyReadBy(query);
    if (key === null || this.#excludedKeys.has(key)) return;

    // To the checker, a "read" returns the value and the version, and a "get" only the value. If the caller wants only
    // the value, the result may lack a true version, because the Clerk can take the value from its own write to the
    // key.
    const f = reads === "value" ? "get" : "read";
    const complete = this.#invoke({ f, key });
    pending.then(
      (result) => {
        const found = foundBy(query, result);
        complete("ok", f === "get" && found !== null ? found.value : found);
      },
      () => complete("fail"),
    );
  }

  /** Each operation is a process of its own, because a Clerk may have many in flight. */
  #invoke({ f, key, value: input }: Invocation): Completion {
    const process = this.#operations++;
    const events = getOrMake(this.#events, key, (): HistoryEvent[] => []);
    const add: Completion = (type, value) => {
      // The checker counts time in nanoseconds.
      events.push({ process, type, f, key, value, time: Math.round(this.#clock.now() * 1e6) });
    };
    add("invoke", input);
    return add;
  }

  #exclude(op: WriteOp): void {
    if (op[0] === OpKind.deleteRange) {
      this.#excludedPrefixes.add(op[DeleteRangeAt.prefix]);
    } else if (op[0] === OpKind.transaction) {
      for (const step of [...op[TransactionAt.thenOps], ...op[TransactionAt.otherwiseOps]]) {
        if (step[0] !== OpKind.get) this.#exclude(step);
      }
    } else {
      for (const key of touchedByWrite(op).write) {
        this.#excludedKeys.add(key);
        this.#events.delete(key);
      }
    }
  }
}

/** Returns null for a write outside the model. */
function invocationOf(op: WriteOp): Invocation | null {
  switch (op[0]) {
    case OpKind.put: {
      const [, key, value, lease] = op;
      return typeof value === "string" && lease === undefined ? { f: "put", key, value } : null;
    }
    case OpKind.putIf: {
      const [, key, value, version, lease] = op;
      return typeof value === "string" && lease === undefined ? { f: "putif", key, value: { value, version } } : null;
    }
    case OpKind.append:
      return { f: "append", key: op[AppendAt.key], value: op[AppendAt.text] };
    case OpKind.delete:
      return { f: "delete", key: op[DeleteAt.key] };
    default:
      return null;
  }
}

function outputOf([kind]: WriteOp, result: unknown): HistoryValue | undefined {
  if (kind === OpKind.delete) return (result as number) > 0;
  if (kind !== OpKind.putIf) return undefined;
  // A successful `putIf` returns the key's new version. A failed one returns the stored version, negated.
  const [, signedVersion] = result as [revision: number, signedVersion: number];
  return { ok: signedVersion > 0, version: Math.abs(signedVersion) };
}

/** Returns null unless the query reads the latest value of one key. */
function keyReadBy(query: Query): string | null {
  // The query for a key's latest value is just the key. All other queries are tuples.
  if (typeof query === "string") return query;
  // `at` is the revision to read, and 0 means the latest.
  return query[0] === QueryKind.entry && query[EntryQueryAt.at] === 0 ? query[EntryQueryAt.key] : null;
}

/** The value is a string on every key that is checked, because a write of bytes excludes its key. */
function foundBy(query: Query, result: unknown): { value: string; version: number } | null {
  if (result === null) return null;
  if (typeof query === "string") {
    const [value, version] = result as NonNullable<ReadResult>;
    return { value: value as string, version };
  }
  const [, row] = result as [revision: number, row: KeyValue | null];
  if (row === null) return null;
  const [, value, version] = row;
  return { value: value as string, version };
}
