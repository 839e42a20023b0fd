// Processes of the latest release and of the current code share one directory.
import { createReadStream } from "node:fs";
import { join } from "node:path";

import { expect, onTestFinished, test } from "vitest";

import { RELEASE } from "../../server/config/release.js";
import type * as Server from "../../server/index.js";
import { Child } from "../../tools/launcher/index.js";
import { ROOT } from "../harness/documents.js";
import { scratch, TestNodes } from "../harness/process/nodes.js";
import { until } from "../harness/waiting.js";
import { useSample, writeSample } from "../stored/sample.js";
import { expectView, readView } from "../stored/view.js";
import { current, latest, OTHER_PROTOCOL, type Build } from "./build.js";
import { LIMIT, WAIT_MS } from "./cluster.js";
import { Workload } from "./workload.js";

const open = (build: Build, options: Server.StoreOptions): Promise<Server.Store> => build.library.openStore(options);

/** Starts a process of that build which opens the shared store, counts itself, and closes the store on SIGTERM. */
async function startSharer(build: Build, dataDir: string): Promise<Child> {
  const program = join(ROOT, "test/releases/programs/sharer.mjs");
  const child = new Child(process.execPath, [program, dataDir], { cwd: build.directory });
  onTestFinished(async () => {
    child.signal("SIGKILL");
    await child.ended;
  });
  await until(WAIT_MS, "the process has opened the store", () => child.stdout.includes("ready"));
  return child;
}

const PAIRS = [
  { roles: "a current guest takes over from the latest release", owner: latest, guest: current },
  { roles: "a guest of the latest release takes over from a current owner", owner: current, guest: latest },
];

for (const { roles, owner, guest } of PAIRS) {
  test.each(["SIGKILL", "SIGTERM"] as const)(`${roles}, and keeps its writes, watch and lock (%s)`, async (signal) => {
    const dataDir = scratch();
    const first = await startSharer(owner, dataDir);
    await using store = await open(guest, { dataDir, shared: true });
    const sample = await writeSample(store, "sample/", guest.library);
    const view = await readView(store, sample);
    const workload = await Workload.start({ clerk: store, makeClerk: () => store });
    await workload.progress();

    first.signal(signal);
    expect(await first.ended, first.tail).toBe(signal === "SIGTERM" ? 0 : signal);
    await workload.progress();
    await expectView(store, sample, view);

    // The former owner's build returns as a guest.
    await using returned = await open(owner, { dataDir, shared: true });
    expect(await returned.increment("sharers", 1, LIMIT)).toBe(2);
    await useSample(returned, sample);
    await workload.finish();
  });
}

test("a guest that has no protocol in common with the owner is told which process to stop", async () => {
  const dataDir = scratch();
  const guest = current.damaged(OTHER_PROTOCOL);
  const owner = await startSharer(latest, dataDir);
  const error = await open(guest, { dataDir, shared: true }).catch((reason: unknown) => reason);
  expect(error).toMatchObject({ code: "REFUSED", reason: "version" });
  expect(String(error)).toContain(`process ${owner.pid} owns the store in `);
  expect(String(error)).toContain(`cannot share it with this one, ${RELEASE}; stop that process`);

  owner.signal("SIGTERM");
  await owner.ended;
  await using store = await open(guest, { dataDir, shared: true });
  expect(await store.get("sharers")).toBe("1");
});

test("beside an owner of the latest release, a backup has a former node's users and groups, and that release restores them", async () => {
  const settings = { secret: "the secret of the nodes", myid: 1, groups: ["kv", "orders"] };
  const { dataDir, addresses: nodes } = await TestNodes.prepare(1);
  const { connect, startNode } = latest.library;
  let secret: string;
  {
    await using _node = await startNode({ ...settings, nodes, dataDir });
    await using operator = connect({ nodes, secret: settings.secret, group: "orders" });
    await operator.clerk.put("app/1", "paid", LIMIT);
    secret = (await operator.users.set("web", { read: ["app/"] }, LIMIT))!;
  }

  await startSharer(latest, dataDir);
  const file = join(scratch(), "kv.backup");
  const backUp = (...flags: string[]) =>
    current.run("backup", file, "--data-dir", dataDir, "--timeout", "60s", ...flags);
  expect(await backUp()).toMatchObject({ exit: 2, stderr: expect.stringContaining("--omit-groups") });
  expect(await backUp("--groups", "orders")).toMatchObject({ exit: 0, stderr: "" });

  const restored = { nodes, dataDir: scratch() };
  expect(await latest.library.restore(createReadStream(file), restored)).toMatchObject({ users: ["default", "web"] });
  await expect(startNode({ ...restored, myid: 1 })).rejects.toMatchObject({ code: "CONFIG", field: "secret" });
  await using node = await startNode({ ...settings, ...restored });
  expect(await node.clerk.get("sharers", LIMIT)).toBe("1");
  await using web = connect({ nodes, secret, group: "orders" });
  expect(await web.clerk.get("app/1", LIMIT)).toBe("paid");
  await expect(web.clerk.get("payroll/ada", LIMIT)).rejects.toMatchObject({ code: "NOT_PERMITTED" });
});
