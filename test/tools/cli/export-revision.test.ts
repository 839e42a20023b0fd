// @module-tag slow
// An export beside writers holds one revision, or fails.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { text } from "node:stream/consumers";

import { expect, test, vi } from "vitest";

import type { Clerk } from "../../../kvraft/index.js";
import { spyOnBody } from "../../harness/clerk-spy.js";
import { KvStore } from "../../../kvraft/internal.js";
import { kvraft } from "../../harness/process/command-line.js";
import { scratch, TestNodes } from "../../harness/process/nodes.js";
import { PROGRAM } from "../../harness/process/processes.js";

/** Starts a store in which the accounts "a/ada" and "a/zoe" hold 100 together, and many pages lie between them. */
async function startBank(settings = {}) {
  const nodes = await TestNodes.start(1, { enableDataPersistence: false, ...settings });
  const { clerk } = nodes.node(1);
  const setAccounts = (ada, zoe) =>
    clerk.compare(
      [],
      [
        ["put", "a/ada", ada],
        ["put", "a/zoe", zoe],
      ],
    );
  await setAccounts("100", "0");
  for (let i = 0; i < 12; i++) await clerk.put(`a/orders/${i}`, "x".repeat(600_000));
  return { clerk, setAccounts, address: `127.0.0.1:${nodes.addresses[0]!.port}` };
}

const accountsIn = (text: string) =>
  Array.from(text.matchAll(/"key":"a\/(?:ada|zoe)","value":"(\d+)"/g), ([, sum]) => sum);

/** Runs `act` once the command in this process has scanned the key "a/ada". */
function afterFirstAccount(act: () => Promise<unknown>) {
  return spyOnBody("scan", async function* (scan, prefix, options) {
    for await (const entry of scan(prefix, options) as ReturnType<Clerk["scan"]>) {
      yield entry;
      if (entry.key === "a/ada" && !options.keysOnly) await act();
    }
  });
}

test("an export fails without its end mark if the history loses its revision", async () => {
  const { clerk, setAccounts, address } = await startBank({ maxHistoryBytes: 10_000 });
  using _ = afterFirstAccount(async () => {
    await setAccounts("0", "100");
    for (const letter of "xyz") await clerk.put("report", letter.repeat(100_000));
  });
  const { code, out, err } = await kvraft(["export", "--nodes", address], {}, { isTerminal: false });
  expect([code === 0, err]).toEqual([false, expect.stringContaining("the export is incomplete")]);
  expect(out).not.toContain('"end":true');
});

test("a key that loses its TTL during an export keeps its old value, and is not exported as expired", async () => {
  const { clerk, address } = await startBank();
  await clerk.put("a/zoe", "0", { ttlMs: 600_000 });
  using _ = afterFirstAccount(() => clerk.put("a/zoe", "100"));
  const { out } = await kvraft(["export", "--nodes", address], {}, { isTerminal: false });
  expect(out.includes('{"key":"a/zoe","value":"0"}')).toBe(true);
});

test.each([false, true])("the prefixes that a user may read have one revision (sharded: %s)", async (isSharded) => {
  const secret = "the secret of this test";
  const { setAccounts, address } = await startBank({ secret });
  const run = (...args) => kvraft([...args, "--nodes", address], { KVRAFT_SECRET: secret });
  const secretFile = join(scratch(), "audit.secret");
  if (isSharded) {
    await run("shards", "init", "--count", "4");
    await run("shards", "join", "home", address);
  }
  await run("user", "add", "audit", "--read", "a/ada,a/zoe,b", "--write", "", "--save-secret", secretFile);

  using _ = afterFirstAccount(() => setAccounts("0", "100"));
  const { code, out } = await kvraft(
    ["export", "--nodes", address, "--secret-file", secretFile],
    {},
    { isTerminal: false },
  );
  expect([code, accountsIn(out)]).toEqual([0, ["100", "0"]]);
});

test("a reader that pauses does not hold up the export's scan", async () => {
  const { clerk, setAccounts, address } = await startBank({ maxHistoryBytes: 10_000 });
  const { query } = KvStore.prototype;
  let hasReadAll = false;
  using _ = vi.spyOn(KvStore.prototype, "query").mockImplementation(function (...args) {
    const result = query.apply(this, args);
    hasReadAll ||= Array.isArray(result?.[1]) && result[1].at(-1)?.[0] === "a/zoe";
    return result;
  });

  const child = spawn(process.execPath, [PROGRAM, "export", "--nodes", address], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  const ended = once(child, "close");
  await vi.waitUntil(() => hasReadAll, 60_000);
  await setAccounts("0", "100");
  for (const letter of "xyz") await clerk.put("report", letter.repeat(100_000));

  const out = await text(child.stdout);
  expect([await ended, accountsIn(out)]).toEqual([
    [0, null],
    ["100", "0"],
  ]);
  expect(out).toMatch(/"end":true,"keys":14}\n$/);
});
