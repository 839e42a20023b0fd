// @module-tag slow

// Plants usual mistakes into the completed skeletons of kvsrv, lock, rsm and kv, and checks the message of the test
// that catches each. project-2025.test.ts shows that the same solutions pass without a mistake.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { afterAll, describe, expect, test } from "vitest";

import { runTest } from "../../../tools/labs/run.js";
import { NEEDS, subjectOf } from "../../../tools/labs/student/subject.js";
import { chooseTests } from "../../../tools/labs/student/tests.js";
import type { Part } from "../../../tools/labs/test.js";
import { readText, ROOT } from "../../harness/documents.js";
import { storedSeed } from "../../harness/runner/depth.js";
import { type Edit, edited, ON_SHIPPED, type Skeleton, SOLUTIONS } from "./solutions-2025.js";

const folder = mkdtempSync(join(tmpdir(), "kvraft-mistakes-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));
let files = 0;

/** Runs the first test of `part` whose title begins with `title`, on the part's skeleton after `edits`. */
async function run(part: Part, title: string, edits: readonly Edit[]): Promise<void> {
  const file = NEEDS[part].file as Skeleton;
  const text = edited(readText(`tools/labs/project/${file}`), [...ON_SHIPPED[file], ...edits]);
  const path = join(folder, `${files++}-${file}`);
  const entry = JSON.stringify(join(ROOT, "tools/labs/index.ts"));
  writeFileSync(path, text.replaceAll(/from ("\.\.\/index\.js"|"kvraft\/labs")/g, `from ${entry}`));
  const subject = subjectOf((await import(path)) as Record<string, unknown>, file, part);
  const labTest = chooseTests(part).tests.find((each) => each.title.startsWith(title));
  // The expected messages are those that a student sees with the seed of a plain `kvraft lab`.
  await runTest(labTest!, subject, { seed: storedSeed(1), time: "virtual", realLimitMs: 60_000 });
}

type Mistake = readonly [name: string, title: string, message: RegExp, ...edits: Edit[]];

const NEVER_MAYBE: Edit = ['isResent && err === "ErrVersion"', "false"];

const MISTAKES: Partial<Record<Part, readonly Mistake[]>> = {
  kvsrv: [
    [
      "accepts a version that is too high",
      "one client and",
      /"too new", 2\) returned OK, expected ErrVersion/,
      ["version !== stored", "version < stored"],
    ],
    [
      "reports a wrong version",
      "one client and",
      /as version 2, but no client has called/,
      ["version: entry.version", "version: entry.version + 1"],
    ],
    [
      "reports OK for a missing key",
      "one client and",
      /get\(y\) returned .*expected .*ErrNoKey/,
      ['entry.version } : { err: "ErrNoKey"', 'entry.version } : { err: "OK"'],
    ],
    [
      "reports ErrMaybe without a resend",
      "one client and",
      /returned ErrMaybe although it was sent only once/,
      ["isResent && ", ""],
    ],
    [
      "accepts the previous version",
      "many clients",
      /both returned OK, but a version accepts only one put/,
      ["version !== stored", "version < stored - 1"],
    ],
    [
      "remembers each client",
      "memory use",
      /state grew by \d+\.\d bytes for each of 2000 clients/,
      ["const stored =", "this.seen.push(_args.version); const stored ="],
      ["data = new Map", "seen: number[] = []; data = new Map"],
      ["encode([...this.data])", "encode([[...this.data], this.seen])"],
    ],
    [
      "encodes only a part of its state",
      "memory use",
      /encode the whole state/,
      ["[...this.data])", "[...this.data.keys()])"],
    ],
    [
      "never reports ErrMaybe",
      "one client, unreliable",
      /returned ErrVersion, but it took effect.*return ErrMaybe/,
      NEVER_MAYBE,
    ],
    [
      "gives up after a lost message",
      "one client, unreliable",
      /resend a put until the server replies/,
      ["const err = reply?.err;", 'const err = reply?.err ?? "ErrMaybe";'],
    ],
    ["never reports ErrMaybe, by the rule test", "rule: a put whose reply", /but it took effect/, NEVER_MAYBE],
    [
      "gives up on a put, by the rule test",
      "rule: a put is resent",
      /no server has applied it/,
      ["const err = reply?.err;", 'const err = reply?.err ?? (isResent ? "ErrMaybe" : undefined);'],
    ],
    [
      "gives up on a get",
      "rule: a get is resent",
      /although no server had replied/,
      ["if (reply !== null) return reply;", 'return reply ?? { err: "ErrNoKey", value: "", version: 0 };'],
    ],
    [
      "keeps its doubt for the next put",
      "rule: a put that is refused",
      /sent only once/,
      ["let isResent = false; ; isResent = true", "let isResent = this.doubt; ; isResent = this.doubt = true"],
    ],
    [
      "sends each put twice",
      "many clients",
      /although no message was lost/,
      ["const err = reply?.err;", 'const err = isResent || reply?.err === "OK" ? reply?.err : undefined;'],
    ],
  ],
  lock: [
    [
      "takes ErrMaybe for a refusal, by the rule test",
      "rule: an acquire in doubt that took",
      /no acquire/,
      ["if (value === this.id) return;", ""],
    ],
    [
      "takes ErrMaybe for a success, by the rule test",
      "rule: an acquire in doubt that was",
      /while client 1 holds it/,
      ['=== "OK"', '!== "ErrVersion"'],
    ],
    [
      "releases twice after ErrMaybe",
      "rule: a release",
      /client 2 acquired the lock "l" while client 1 holds it/,
      [
        'await this.clerk.put(this.name, "", version);',
        'if ((await this.clerk.put(this.name, "", version)) !== "OK") await this.clerk.put(this.name, "", (await this.clerk.get(this.name)).version);',
      ],
    ],
    [
      "shares one id among all clients",
      "acquire and release",
      /client 1 acquired the lock "l" while client 0 holds it/,
      ["String(runtime.random.int(1, 2 ** 48))", '"held"'],
    ],
    [
      "ignores the lock's name",
      "one client holds two",
      /no client holds the lock "b"/,
      ["this.name = name", 'this.name = "lock"'],
    ],
    [
      "takes ErrMaybe for a refusal",
      "unreliable net, one",
      /no acquire\(\) has returned.*returned ErrMaybe: read the key/,
      ["if (value === this.id) return;", ""],
    ],
    [
      "takes ErrMaybe for a success",
      "unreliable net, 10",
      /while client \d holds it.*returned ErrMaybe/,
      ['=== "OK"', '!== "ErrVersion"'],
    ],
    [
      "releases again after ErrMaybe",
      "unreliable net, 10",
      /while client \d holds it/,
      [
        'await this.clerk.put(this.name, "", version);',
        'if ((await this.clerk.put(this.name, "", version)) !== "OK") await this.release();',
      ],
    ],
  ],
  rsm: [
    [
      "executes only on the leader",
      "basic",
      /the counter is .*0 on S\d.*expected 1 on each/,
      ["const result =", "if (!this.waiters.has(msg.index)) return; const result ="],
    ],
    [
      "passes its own wrapper to doOp",
      "basic",
      /called doOp with \{"op":"inc"\}/,
      ["start(_op)", "start({ op: _op })"],
    ],
    [
      "returns another entry's result",
      "leader partition",
      /never committed returned OK/,
      ["waiter.term === msg.term", "true"],
    ],
    [
      "ignores a new term",
      "leader partition",
      /99 of 100 submits still wait 1 s after the old leader/,
      ["this.raft.getState().term !== term", "false"],
    ],
    [
      "leaves submits waiting after kill",
      "shutdown",
      /100 of 100 submits still wait 11 s after kill\(\)/,
      ["of this.waiters.values()", "of []"],
    ],
    ["takes no snapshots", "creating", /the log was not trimmed/, ["if (isLarge)", "if (false)"]],
    [
      "ignores an installed snapshot",
      "creating",
      /the counter is .*expected 300 on each/,
      ["return this.machine.restore(msg.snapshot)", "return"],
    ],
    [
      "ignores the stored snapshot",
      "creating",
      /returned \d+, expected the counter 301/,
      ["if (snapshot !== null)", "if (false)"],
    ],
  ],
  kv: [
    [
      "forgets the leader",
      "many clients",
      /ErrMaybe after \d requests, although no message was lost/,
      ["for (let tries = 0; ; tries++) {", "this.leader = 0; for (let tries = 0; ; tries++) {"],
    ],
    [
      "never reports ErrMaybe",
      "unreliable net, many",
      /returned ErrVersion, but it took effect.*return ErrMaybe/,
      NEVER_MAYBE,
    ],
    ["ignores the version", "many clients", /both returned OK/, ["version !== stored", "false"]],
    [
      "answers gets from memory",
      "progress in majority",
      /a get in the minority completed/,
      [
        "const rsm = makeRsm(options, new Store());",
        "const store = new Store(); const rsm = makeRsm(options, store); let hasLed = false;",
      ],
      // Only a server that has led does so. A follower's stale answer could fail the test earlier, with another
      // message.
      [
        "=> rsm.submit(op),",
        `=> {
          hasLed ||= rsm.raft.getState().isLeader;
          return op.type === "get" && hasLed ? { err: "OK", result: store.doOp(op) } : rsm.submit(op);
        },`,
      ],
    ],
    [
      "abandons a get after a second",
      "progress in majority",
      /the get did not complete after the heal/,
      [
        "for (let tries = 0; ; tries++) {",
        'for (let tries = 0, start = this.runtime.clock.now(); ; tries++) { if (op.type === "get" && this.runtime.clock.now() > start + 1000) await new Promise(() => {});',
      ],
    ],
    [
      "refuses some puts at the right version",
      "one client",
      /not-linearizable[^]*version of k/,
      ["const op: Op =", 'if (_key === "k" && _version === 5) return "ErrVersion"; const op: Op ='],
    ],
    [
      "caches gets in the clerk",
      "many clients",
      /not-linearizable/,
      ["leader = 0;", "leader = 0; last?: GetResult;"],
      [
        'return (await this.submit<GetResult>({ type: "get", key: _key }))[0];',
        'if (this.last && this.runtime.random.int(0, 9) === 0) return this.last; return (this.last = (await this.submit<GetResult>({ type: "get", key: _key }))[0]);',
      ],
    ],
    [
      "leaves the versions out of snapshots",
      "unreliable net, restarts, snapshots",
      /as version 7/,
      ["encode([...this.data])", "encode([...this.data].map(([key, { value }]) => [key, { value, version: 7 }]))"],
    ],
  ],
};

describe.each(Object.entries(MISTAKES) as [Part, Mistake[]][])("the suite %s", (part, mistakes) => {
  test("fails the skeleton with the name of the function to write", async () => {
    await expect(run(part, "", [])).rejects.toThrow(
      /^(Clerk\.(get|put)|Lock\.acquire|Rsm\.submit) is not written yet$/,
    );
  });

  test.each(mistakes)("fails a solution that %s", async (_, title, message, ...edits) => {
    const solution = SOLUTIONS[NEEDS[part].file as Skeleton];
    await expect(run(part, title, [...solution, ...edits])).rejects.toThrow(message);
  });
});

test("a client that polls without sleeping does not stop virtual time", async () => {
  const edits: Edit[] = [...SOLUTIONS["lock.ts"], ["await this.runtime.clock.sleep(10);", ""]];
  await expect(run("lock", "acquire and release", edits)).resolves.toBeUndefined();
});

test("a label selects its own suite", () => {
  expect(chooseTests("kv").tests).toHaveLength(27);
  expect(chooseTests("KVSRV").tests).toHaveLength(9);
  expect(chooseTests("4a").part).toBe("4A");
});
