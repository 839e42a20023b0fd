import { expect, test } from "vitest";

import { kvraft } from "../../harness/process/command-line.js";
import { TestNodes } from "../../harness/process/nodes.js";
import { blockingDisk } from "../../server/blocking-disk.js";

test.each(["add host:1", "add 2=host", "remove", "remove 1 2", "remove 1 --learner", "replace two", "grow"])(
  "kvraft member %s is refused before it connects",
  async (line) => {
    expect(await kvraft(["member", ...line.split(" ")], { KVRAFT_NODES: "127.0.0.1:1" })).toMatchObject({
      code: 2,
      err: expect.stringContaining("[INVALID_ARGUMENT]"),
    });
  },
);

test(
  "kvraft member changes a cluster without a secret, whose programs see no system group",
  { tags: "slow", timeout: 120_000 },
  async () => {
    const nodes = await TestNodes.prepare(2, { disk: blockingDisk });
    const [one, two] = nodes.addresses.map(({ id, host, port }) => `${id}=${host}:${port}`) as [string, string];
    const alone = { nodes: nodes.addresses.slice(0, 1) };
    await nodes.start(1, alone);
    const second = await nodes.start(2, { join: true });
    const member = (line: string, seed = one) =>
      kvraft(["member", ...line.split(" "), "--timeout", "1m"], { KVRAFT_NODES: seed });

    const cure = `restart it with --join --nodes ${one},${two}`;
    expect(await member(`add ${two}`)).toMatchObject({ code: 4, err: expect.stringContaining(cure) });
    await nodes.stop(1);
    await nodes.start(1, { join: true });
    expect((await member(`add ${two} --dry-run`)).out).toContain(
      `node 2 would be added as a voter\nvoters: ${one},${two}\n`,
    );
    const accepted = await member(`add ${two} --no-wait --json`);
    expect(JSON.parse(accepted.out)).toMatchObject({ generation: 1, isNew: true, isDone: false });
    const repeated = await member(`add ${two}`);
    expect(repeated).toMatchObject({ code: 0, err: expect.stringMatching(/[━─]{24}/) });
    expect((await member("list")).out).toMatch(
      /^node +address +role +state +leads +lag +change\n1 .* voter .*\n2 .* voter /,
    );

    await nodes.stop(1);
    const first = await nodes.start(1, alone);
    const groups = new Set<string>();
    first.on("leader", ({ group }) => groups.add(group));
    const removed = new Promise((resolve) => first.once("removed", resolve));
    const again = await member(`add ${two}`);
    const status = await kvraft(["status", "--timeout", "1m"], { KVRAFT_NODES: one });
    for (const { out } of [again, await member("list"), status]) expect(out).toContain(cure);
    expect(status.code, status.out).toBe(0);
    expect(await member("remove 7")).toMatchObject({ code: 4, err: expect.stringContaining("[NO_SUCH_MEMBER]") });
    expect(await member("remove 1", two)).toMatchObject({
      code: 0,
      out: `node 1 is removed\nvoters: ${two}\n`,
      err: expect.stringContaining("goes on if you interrupt"),
    });
    await removed;
    expect([...groups]).toEqual(["kv"]);
    expect(Object.keys(second.status().groups)).toEqual(["kv"]);
  },
);
