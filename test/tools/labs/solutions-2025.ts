// Completes the skeletons of kvsrv, lock, rsm and kv as a student would. The solutions are edits of the skeletons'
// text, so a change that makes a skeleton impossible to complete fails the tests. They live here to stay out of the
// package.

import { expect } from "vitest";

export type Edit = readonly [from: string, to: string];

const body = (name: string, code: string): Edit => [`throw new Error("${name} is not written yet");`, code];

const get = (key: string): string => `
    const entry = this.data.get(${key});
    return entry ? { err: "OK", value: entry.value, version: entry.version } : { err: "ErrNoKey", value: "", version: 0 };`;

const put = (args: string): string => `
    const { key, value, version } = ${args};
    const stored = this.data.get(key)?.version ?? 0;
    if (version !== stored) return { err: stored === 0 ? "ErrNoKey" : "ErrVersion" };
    this.data.set(key, { value, version: stored + 1 });
    return { err: "OK" };`;

const MAYBE = `return isResent && err === "ErrVersion" ? "ErrMaybe" : err;`;

export const SOLUTIONS = {
  "kvsrv.ts": [
    body("Server.get", get("_args.key")),
    body("Server.put", put("_args")),
    body(
      "Clerk.get",
      `for (;;) {
        const reply = await this.server.call<GetResult>("KVSrv.Get", { key: _key });
        if (reply !== null) return reply;
        await this.runtime.clock.sleep(100);
      }`,
    ),
    body(
      "Clerk.put",
      `for (let isResent = false; ; isResent = true) {
        const reply = await this.server.call<PutReply>("KVSrv.Put", { key: _key, value: _value, version: _version });
        const err = reply?.err;
        if (err !== undefined) ${MAYBE}
        await this.runtime.clock.sleep(100);
      }`,
    ),
  ],
  "lock.ts": [
    body(
      "Lock.acquire",
      `for (;;) {
        const { value, version } = await this.clerk.get(this.name);
        if (value === this.id) return;
        if (value === "" && (await this.clerk.put(this.name, this.id, version)) === "OK") return;
        await this.runtime.clock.sleep(10);
      }`,
    ),
    body(
      "Lock.release",
      `const { version } = await this.clerk.get(this.name);
      await this.clerk.put(this.name, "", version);`,
    ),
  ],
  "rsm.ts": [
    [
      "// TODO: the submits that wait, by log index",
      "readonly waiters = new Map<number, { term: number; resolve(reply: SubmitResult<Result>): void }>();",
    ],
    [
      "void this.reader();",
      `const snapshot = persister.readSnapshot();
      if (snapshot !== null) machine.restore(snapshot);
      void this.reader();`,
    ],
    [
      "apply(_msg: ApplyMsg): void {",
      `apply(msg: ApplyMsg): void {
      if (msg.type === "snapshot") return this.machine.restore(msg.snapshot);
      const result = this.machine.doOp(msg.command as Op);
      const waiter = this.waiters.get(msg.index);
      this.waiters.delete(msg.index);
      waiter?.resolve(waiter.term === msg.term ? { err: "OK", result } : { err: "ErrWrongLeader" });
      const isLarge = this.maxRaftState > 0 && this.persister.raftStateSize() >= this.maxRaftState;
      if (isLarge) this.raft.snapshot(msg.index, this.machine.snapshot());`,
    ],
    body(
      "Rsm.submit",
      `const { index, term, isLeader } = this.raft.start(_op);
      if (!isLeader) return { err: "ErrWrongLeader" };
      const applied = new Promise<SubmitResult<Result>>((resolve) => this.waiters.set(index, { term, resolve }));
      for (;;) {
        const reply = await Promise.race([applied, this.runtime.clock.sleep(50)]);
        if (reply) return reply;
        if (this.raft.getState().term !== term) return { err: "ErrWrongLeader" };
      }`,
    ),
    [
      "// TODO: end every submit that still waits.",
      `for (const waiter of this.waiters.values()) waiter.resolve({ err: "ErrWrongLeader" });`,
    ],
  ],
  "kvrsm.ts": [
    ["makeService,", "decode, encode, makeService,"],
    body("Store.doOp", `if (_op.type === "get") {${get("_op.key")}\n}${put("_op")}`),
    body("Store.snapshot", "return encode([...this.data]);"),
    body("Store.restore", "this.data = new Map(decode(_snapshot) as [string, { value: string; version: number }][]);"),
    [
      "async get(_key: string)",
      `leader = 0;

      async submit<R>(op: Op): Promise<[R, boolean]> {
        for (let tries = 0; ; tries++) {
          const reply = await this.servers[this.leader]!.call<SubmitResult<R>>("KVServer.Submit", op);
          if (reply?.err === "OK") return [reply.result, tries > 0];
          this.leader = (this.leader + 1) % this.servers.length;
          if ((tries + 1) % this.servers.length === 0) await this.runtime.clock.sleep(50);
        }
      }

      async get(_key: string)`,
    ],
    body("Clerk.get", `return (await this.submit<GetResult>({ type: "get", key: _key }))[0];`),
    body(
      "Clerk.put",
      `const op: Op = { type: "put", key: _key, value: _value, version: _version };
      const [{ err }, isResent] = await this.submit<{ err: PutResult }>(op);
      ${MAYBE}`,
    ),
  ],
} satisfies Record<string, readonly Edit[]>;

export type Skeleton = keyof typeof SOLUTIONS;

/** Applies the edits in order. Each must find its text exactly once. */
export function edited(text: string, edits: readonly Edit[]): string {
  return edits.reduce((before, [from, to]) => {
    expect(before.split(from), `the file must contain this once: ${from}`).toHaveLength(2);
    return before.replace(from, () => to);
  }, text);
}

/** The one-line change that puts a lab on the shipped solution of the lab before it. */
export const ON_SHIPPED: Record<Skeleton, readonly Edit[]> = {
  "kvsrv.ts": [],
  "lock.ts": [['from "./kvsrv.js"', 'from "kvraft/labs"']],
  "rsm.ts": [['from "./raft.js"', 'from "kvraft/labs"']],
  "kvrsm.ts": [['from "./rsm.js"', 'from "kvraft/labs"']],
};
