// @module-tag quick

import { describe, expect, test } from "vitest";

import { KvStore, oldFormat, OpKind, QueryKind } from "../../../kvraft/internal.js";
import type { ChangesResult } from "../../../kvraft/commands.js";
import type { Value, WriteOp } from "../../../kvraft/internal.js";
import { SnapshotBlob, concatBytes, decode, DecodeError, encode, InvariantError } from "../../../runtime/index.js";
import { SnapshotChunks, EntryKind, joinChunks, Sessions, splitChunks } from "../../../service/internal.js";
import type { Results, Entry, Slot } from "../../../service/internal.js";

const TOKEN = "t";
const put = (key: string, value: string): WriteOp => [OpKind.put, key, value];
const append = (key: string, value: string): WriteOp => [OpKind.append, key, value];
const putIf = (key: string, value: string, version: number): WriteOp => [OpKind.putIf, key, value, version];
const remove = (key: string): WriteOp => [OpKind.delete, key];

/** A store fed by a log without consensus. */
class Replica {
  readonly store = new KvStore();
  readonly sessions = new Sessions(this.store, { old: oldFormat });
  index = 0;

  constructor() {
    this.apply([EntryKind.rules, 1]);
  }

  apply(entry: Entry<WriteOp>): Results {
    return this.sessions.apply(entry, { index: ++this.index, term: 1 });
  }

  register(maxSessions = 10): number {
    return this.apply([EntryKind.open, TOKEN, maxSessions])![0] as number;
  }

  request(session: number, firstSeq: number, ...slots: Slot<WriteOp>[]): Results {
    return this.apply([EntryKind.batch, session, TOKEN, firstSeq, slots]);
  }

  value(key: string): Value | undefined {
    return this.store.query(key)?.[0];
  }

  snapshot(): Uint8Array {
    return concatBytes(joinChunks(this.sessions.snapshot()));
  }

  get state(): { keys: number; revision: number; sessions: number } {
    return { keys: this.store.size, revision: this.store.revision, sessions: this.sessions.size };
  }
}

/** Numbers are kept as they are, anything else as bytes. */
const read = (answers: Results): unknown[] => answers!.map((one) => (one instanceof Uint8Array ? decode(one) : one));

/** A replica with one session, and a function that sends the next writes in it. */
function withSession(): { replica: Replica; session: number; send: (...slots: Slot<WriteOp>[]) => unknown[] } {
  const replica = new Replica();
  const session = replica.register();
  let seq = 1;
  const send = (...slots: Slot<WriteOp>[]): unknown[] => {
    const answers = replica.request(session, seq, ...slots);
    seq += slots.length;
    return read(answers);
  };
  return { replica, session, send };
}

describe("kv store: operations", () => {
  test("every key has a version that counts its writes, and every result names its revision", () => {
    const { replica, send } = withSession();
    expect(replica.store.query("x")).toBeNull();
    expect(send(put("x", "a"), append("x", "b"), put("y", ""))).toEqual([1, 2, 3]);
    expect(["x", "y"].map((key) => replica.store.query(key))).toEqual([
      ["ab", 2],
      ["", 1],
    ]);
  });

  test("append creates", () => {
    const { replica, send } = withSession();
    expect(send(append("x", "a"))).toEqual([1]);
    expect(replica.value("x")).toBe("a");
  });

  test("a conditional put writes only at its version, and otherwise returns the stored one", () => {
    const { replica, send } = withSession();
    expect(send(putIf("x", "a", 1))).toEqual([[0, 0]]);
    expect(send(putIf("x", "a", 0), putIf("x", "b", 0), putIf("x", "b", 2), putIf("x", "b", 1))).toEqual([
      [1, 1],
      [1, -1],
      [1, -1],
      [2, 2],
    ]);
    expect(replica.store.query("x")).toEqual(["b", 2]);
  });

  test("a mismatch with an absent key is plain zero", () => {
    const { send } = withSession();
    expect(Object.is((send(putIf("x", "a", 3))[0] as number[])[1], 0)).toBe(true);
  });

  test("delete reports whether the key existed, and a key's version is never reused", () => {
    const { replica, send } = withSession();
    expect(send(remove("x"), put("x", "a"), put("x", "b"), remove("x"))).toEqual([0, 1, 2, 3]);
    expect(replica.store.query("x")).toBeNull();
    expect(send(putIf("x", "c", 2), putIf("x", "c", 0))).toEqual([
      [3, 0],
      [4, 3],
    ]);
    expect(replica.store.query("x")).toEqual(["c", 3]);
    expect(send(putIf("x", "d", 2), put("y", ""), remove("z"))).toEqual([[4, -3], 5, -5]);
    expect(replica.store.query("y")).toEqual(["", 3]);
  });

  test("the revision counts successful writes of the whole store, and nothing else", () => {
    const { replica, send } = withSession();
    send(put("x", "a"), append("y", "b"), putIf("z", "c", 0), remove("y"));
    expect(replica.state.revision).toBe(4);
    send(remove("y"), putIf("x", "b", 7), null);
    replica.register();
    expect(replica.state.revision).toBe(4);
  });

  test("keys that are special to JavaScript are keys like others", () => {
    const { replica, send } = withSession();
    for (const [i, key] of ["__proto__", "constructor", "", "0", "\u0000", "💾"].entries()) {
      expect(replica.store.query(key)).toBeNull();
      expect(send(put(key, key))).toEqual([i + 1]);
      expect(replica.store.query(key)).toEqual([key, 1]);
    }
  });
});

describe("kv store: exactly once", () => {
  test("a duplicate write is not applied again, and gets the original reply", () => {
    const { replica, session, send } = withSession();
    expect(send(append("x", "a"), putIf("y", "1", 0), putIf("y", "2", 0), remove("x"))).toEqual([
      1,
      [2, 1],
      [2, -1],
      3,
    ]);
    for (let i = 0; i < 3; i++) {
      const again = replica.request(session, 1, append("x", "a"), putIf("y", "1", 0), putIf("y", "2", 0), remove("x"));
      expect(read(again)).toEqual([1, [2, 1], [2, -1], 3]);
    }
    expect(replica.state).toMatchObject({ keys: 1, revision: 3 });
  });

  test("a write older than the last request is not applied, and its reply is forgotten", () => {
    const { replica, session, send } = withSession();
    send(append("x", "a"));
    send(append("x", "b"));
    expect(replica.request(session, 1, append("x", "a"))).toEqual([null]);
    expect(replica.value("x")).toBe("ab");
  });

  test("an empty slot preserves the sequence numbers of later writes, whichever copy arrives first", () => {
    const full = [append("x", "1"), append("x", "2"), append("x", "3"), append("x", "4")] as const;
    const holed = [full[0], null, full[2]] as const;

    const holedFirst = new Replica();
    let session = holedFirst.register();
    expect(holedFirst.request(session, 1, ...holed)).toEqual([1, null, 2]);
    // The late copy applies only writes beyond the other copy's last sequence number. Skipped writes are never applied.
    expect(holedFirst.request(session, 1, ...full)).toEqual([1, null, 2, 3]);
    expect(holedFirst.value("x")).toBe("134");
    expect(holedFirst.request(session, 1, ...holed)).toEqual([1, null, 2]);

    const fullFirst = new Replica();
    session = fullFirst.register();
    expect(fullFirst.request(session, 1, ...full)).toEqual([1, 2, 3, 4]);
    expect(fullFirst.request(session, 1, ...holed)).toEqual([1, 2, 3]);
    expect(fullFirst.value("x")).toBe("1234");
  });

  test("sequence numbers may have gaps, because abandoned requests never arrive", () => {
    const { replica, session, send } = withSession();
    send(append("x", "a"));
    expect(replica.request(session, 9, append("x", "b"))).toEqual([2]);
    expect(replica.request(session, 2, append("x", "late"))).toEqual([null]);
    expect(replica.request(session, 9, append("x", "b"))).toEqual([2]);
    expect(replica.value("x")).toBe("ab");
  });

  test("a session remembers one request, however many there were", () => {
    const { replica, send } = withSession();
    for (let i = 0; i < 1000; i++) send(put("x", "a"));
    expect(replica.snapshot().length).toBeLessThan(65 + TOKEN.length);
  });
});

describe("kv store: sessions", () => {
  test("a request of an unknown session does nothing at all", () => {
    const { replica, send } = withSession();
    send(put("x", "a"));
    const before = replica.snapshot();
    expect(replica.request(77, 1, put("x", "b"))).toBeNull();
    expect(replica.snapshot()).toEqual(before);
  });

  test("a client with another token can neither write in a session nor end it", () => {
    const { replica, session, send } = withSession();
    expect(replica.apply([EntryKind.batch, session, "another token", 1, [put("x", "b")]])).toBeNull();
    expect(replica.apply([EntryKind.end, session, "another token"])).toBeNull();
    expect(send(put("x", "a"))).toEqual([1]);
  });

  test("an ended session is gone; ending it again says so", () => {
    const { replica, session } = withSession();
    expect(replica.apply([EntryKind.end, session, TOKEN])).toEqual([]);
    expect(replica.apply([EntryKind.end, session, TOKEN])).toBeNull();
    expect(replica.request(session, 1, put("x", "a"))).toBeNull();
    expect(replica.state).toEqual({ keys: 0, revision: 0, sessions: 0 });
  });

  test("a new session evicts only an idle one, whose writes are then refused forever", () => {
    const replica = new Replica();
    const at = (timeMs: number): Results => replica.apply([EntryKind.settings, timeMs, 0, 0, 0]);
    const a = replica.register(3);
    const b = replica.register(3);
    const c = replica.register(3);
    expect(replica.apply([EntryKind.open, TOKEN, 3])).toBeNull();
    at(20_000);
    replica.request(a, 1, append("x", "a"));
    replica.request(c, 1, null);
    at(29_999);
    expect(replica.apply([EntryKind.open, TOKEN, 3])).toBeNull();
    at(30_000);
    const d = replica.register(3);
    expect(replica.apply([EntryKind.open, TOKEN, 3])).toBeNull();
    expect(replica.state.sessions).toBe(3);
    expect(replica.request(b, 1, append("x", "b"))).toBeNull();
    for (const session of [a, c, d]) expect(replica.request(session, 2, append("x", "."))).not.toBeNull();
    expect(replica.value("x")).toBe("a...");
  });

  test("the limit is the one in the log, also when it shrinks", () => {
    const replica = new Replica();
    for (let i = 0; i < 5; i++) replica.register(10);
    expect(replica.state.sessions).toBe(5);
    expect(replica.apply([EntryKind.open, TOKEN, 1])).toBeNull();
    replica.apply([EntryKind.settings, 30_000, 0, 0, 0]);
    const last = replica.register(1);
    expect(replica.state.sessions).toBe(1);
    expect(replica.request(last, 1, put("x", "a"))).toEqual([1]);
  });

  test("a late copy of a registration makes another session and touches no old one", () => {
    const replica = new Replica();
    const first = replica.register(2);
    replica.request(first, 1, append("x", "a"));
    const copy = replica.register(2);
    expect(copy).not.toBe(first);
    expect(replica.request(first, 1, append("x", "a"))).toEqual([1]);
    expect(replica.value("x")).toBe("a");
  });

  test("a command of another version stops the server rather than being skipped", () => {
    const replica = new Replica();
    expect(() => replica.apply([99, 1] as unknown as Entry<WriteOp>)).toThrow(InvariantError);
  });
});

const chunksOf = (stream: Uint8Array[]): SnapshotChunks => new SnapshotChunks(new SnapshotBlob(stream));

describe("kv store: snapshots", () => {
  test("sessions and their replies are in the snapshot", () => {
    const { replica, session, send } = withSession();
    send(append("x", "a"), putIf("x", "b", 9));
    const restored = new Replica();
    void restored.sessions.restore(chunksOf([replica.snapshot()]));
    expect(read(restored.request(session, 1, append("x", "a"), putIf("x", "b", 9)))).toEqual([1, [1, -1]]);
    expect(restored.state).toEqual(replica.state);
    expect(restored.value("x")).toBe("a");
  });

  test("restoring replaces everything", () => {
    const { replica, session, send } = withSession();
    send(put("x", "a"));
    void replica.sessions.restore(chunksOf([new Replica().snapshot()]));
    expect(replica.state).toEqual({ keys: 0, revision: 0, sessions: 0 });
    expect(replica.request(session, 2, put("x", "a"))).toBeNull();
  });

  test("damaged bytes and foreign formats are refused", () => {
    const { sessions } = new Replica();
    expect(() => sessions.restore(chunksOf([new Uint8Array([1, 2, 3])]))).toThrow(DecodeError);
    expect(() => sessions.restore(chunksOf([encode([9, 0, [], []])]))).toThrow(InvariantError);
  });

  test("a snapshot does not change with the state it was taken of", () => {
    const { replica, send } = withSession();
    send(put("x", "a"));
    const chunks = Array.from(replica.sessions.snapshot(), (chunk) => new Uint8Array(chunk));
    const copy = chunks.map((chunk) => chunk.slice());
    send(put("x", "bbbb"), put("y", "c"));
    expect(chunks).toEqual(copy);
  });

  test("one key and ten clients take less than 250 bytes", () => {
    const replica = new Replica();
    for (let i = 0; i < 10; i++) {
      const session = replica.register();
      for (let seq = 1; seq <= 500; seq++) replica.request(session, seq, put("x", String(seq)));
    }
    expect(replica.snapshot().length).toBeLessThan(250);
  });

  test("many keys take several chunks, and are restored unchanged", { tags: "slow" }, () => {
    const { replica, send } = withSession();
    for (let i = 0; i < 9000; i++) send(put(`k${i}`, "v".repeat(200)));
    const chunks = Array.from(replica.sessions.snapshot(), (chunk) => new Uint8Array(chunk));
    expect(chunks.length).toBeGreaterThan(5);
    const lengths = splitChunks(joinChunks(chunks)).map(({ length }) => length);
    expect(lengths).toEqual(chunks.map(({ length }) => length));
    const restored = new Replica();
    void restored.sessions.restore(chunksOf(joinChunks(chunks)));
    expect(restored.state).toEqual(replica.state);
  });
});

test("a resumed watch gets 1 MiB at a time, and no revision is split", () => {
  const replica = new Replica();
  const limits: Entry<WriteOp> = [EntryKind.settings, 0, 0, 0, 0, 64 << 20];
  replica.apply(limits);
  const session = replica.register();
  for (let i = 1; i <= 8; i++) replica.request(session, i, put(`k${i}`, "x".repeat(300_000)));
  const seen: number[] = [];
  const counts: number[] = [];
  for (let from = 1; from <= 8;) {
    const [next, changes] = replica.store.query([QueryKind.changes, "k", from]) as ChangesResult;
    seen.push(...changes.map(([revision]) => revision));
    counts.push(changes.length);
    from = next;
  }
  expect(seen).toEqual([1, 2, 3, 4, 5, 6, 7, 8]);
  expect(counts).toEqual([3, 3, 2]);
});
