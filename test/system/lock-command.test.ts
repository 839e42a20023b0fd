import { beforeEach, expect, test } from "vitest";

import { kvraft } from "../harness/process/command-line.js";
import { current, start, startCluster } from "./lock-command.shared.js";

beforeEach(startCluster);

test("one command at a time, with its token; the exit code is passed on", async () => {
  const command = [
    "--",
    process.execPath,
    "-e",
    'console.log("token", process.env.KVRAFT_TOKEN); process.exitCode = 7',
  ];
  const all = [1, 2, 3].map(() => start("lock", "nightly", ...command));
  for (const { ended } of all) expect(await ended).toEqual([7, null]);
  const tokens = await Promise.all(all.map(({ out }) => out));
  expect(new Set(tokens).size).toBe(3);
  for (const token of tokens) expect(token).toMatch(/^token \d+\n$/);
  expect(await kvraft(["lock", "nightly"], current.environment)).toEqual({
    code: 1,
    out: "",
    err: 'the lock "nightly" is not held\n',
  });
  const { code, err } = await kvraft(["lock", "nightly", "--", "no-such-command"], current.environment);
  expect([code, err]).toEqual([127, "kvraft: no-such-command cannot be started (ENOENT)\n"]);
  expect(await kvraft(["lock", "nightly", "--", ""], current.environment)).toMatchObject({ code: 2 });
});
