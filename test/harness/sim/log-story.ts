import { KvStore, oldFormat, OpKind, type WriteOp, type WriteResult } from "../../../kvraft/internal.js";
import { concatBytes } from "../../../runtime/index.js";
import {
  EntryKind,
  joinChunks,
  Sessions,
  type Results,
  type Entry,
  type Rsm,
  type Slot,
} from "../../../service/internal.js";
import { simulate } from "../../../sim/index.js";
import { SEED } from "../runner/depth.js";
import { FakeLog, rsmOn } from "./fake-log.js";

const TOKEN = "t".repeat(22);
export const rules = (number = 1): Entry<WriteOp> => [EntryKind.rules, number];
export const register = (maxSessions = 10): Entry<WriteOp> => [EntryKind.open, TOKEN, maxSessions];
export const write = (session: number, seq: number, ...slots: Slot<WriteOp>[]): Entry<WriteOp> => [
  EntryKind.batch,
  session,
  TOKEN,
  seq,
  slots,
];
export const append = (key: string, value: string): WriteOp => [OpKind.append, key, value];
export const remove = (key: string): WriteOp => [OpKind.delete, key];

/** One server of the store on a log that the test moves entry by entry. */
export interface LogStory {
  readonly log: FakeLog;
  readonly sessions: Sessions<WriteOp, WriteResult>;
  readonly rsm: Rsm<Entry<WriteOp>, Results>;
  /** The errors that stopped the server. */
  readonly failures: Error[];
  /** The state as a snapshot. */
  snapshot(): Uint8Array;
  /** Another server, started from a snapshot. */
  startFrom(snapshot: Uint8Array): LogStory;
  /** Resolves when nothing more can happen without the test's input. */
  settled(): Promise<void>;
  /** The value of a key in the state, null where it is absent. */
  value(key: string): string | null;
}

/** `maxRaftState`: a snapshot is taken when `log.bytes` is near it. */
export function logStory(tell: (story: LogStory) => Promise<void>, maxRaftState = -1): () => Promise<void> {
  return () =>
    simulate({ seed: SEED }, async (runtime) => {
      const start = (snapshot: Uint8Array | null): LogStory => {
        const log = new FakeLog();
        const store = new KvStore();
        const sessions = new Sessions(store, { old: oldFormat });
        if (snapshot === null) sessions.apply(rules(), { index: 0, term: 0 });
        const failures: Error[] = [];
        const onFailure = (error: Error): void => void failures.push(error);
        const rsm = rsmOn(log, sessions, { snapshot, maxRaftState, runtime, onFailure });
        return {
          log,
          sessions,
          rsm,
          failures,
          snapshot: () => concatBytes(joinChunks(sessions.snapshot())),
          startFrom: start,
          settled: () => runtime.clock.sleep(0),
          value: (key) => (store.query(key)?.[0] as string | undefined) ?? null,
        };
      };
      await tell(start(null));
    });
}
