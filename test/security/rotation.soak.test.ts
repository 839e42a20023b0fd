import { expect, test } from "vitest";

import { kvraft } from "../harness/process/command-line.js";
import { start, SECRET } from "./users.shared.js";

test("user add warns if a new secret ends an overlap early", async () => {
  const [nodes, owner] = await start({});
  await owner.users.set("web", { read: [""] });
  await expect.poll(async () => (await owner.users.read(5000)).remembersRemoved, { timeout: 10_000 }).toBe(true);
  const environment = { KVRAFT_NODES: `127.0.0.1:${nodes.addresses[0]!.port}`, KVRAFT_SECRET: SECRET };
  const renew = () => kvraft(["user", "add", "web", "--new-secret", "--overlap", "1h"], environment);
  expect(await renew()).toMatchObject({ code: 0, err: expect.not.stringContaining("oldest secret") });
  expect(await renew()).toMatchObject({ code: 0, err: expect.stringContaining("the oldest secret of web has ended") });
});
