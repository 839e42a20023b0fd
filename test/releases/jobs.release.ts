// A periodic job is shared by processes of this release and the latest one, and handed back and forth between them. It
// does so in a store that the latest release has filled, and whose followers still run that release.
import { expect, test } from "vitest";

import { until } from "../harness/waiting.js";
import { current, latest } from "./build.js";
import { LIMIT, makeLeader, MixedCluster, WAIT_MS } from "./cluster.js";

const PERIOD_MS = 200;
const MAX_KEYS = 20;

test("both releases take turns at a job in a full store, and run each period once", async () => {
  const cluster = await MixedCluster.create({ maxKeys: MAX_KEYS }, 3);
  await cluster.startWith(latest);
  await using older = latest.library.connect({ nodes: cluster.nodes });
  await using newer = current.library.connect({ nodes: cluster.nodes });
  for (let i = 0; i < MAX_KEYS; i++) await older.clerk.put(`events/${i}`, "", LIMIT);
  await cluster.restartWith(1, current);
  await makeLeader(newer, 1);

  const dues: number[] = [];
  const errors: unknown[] = [];
  const options = { onError: (error: unknown) => void errors.push(error) };
  const join = ({ clerk }) => clerk.every("prune", PERIOD_MS, ({ dueMs }) => void dues.push(dueMs), options);
  let holder = join(older);
  for (const next of [newer, older, newer, undefined]) {
    const count = dues.length;
    await until(WAIT_MS, "three more runs", () => dues.length >= count + 3);
    const successor = next && join(next);
    await holder.close();
    holder = successor;
  }

  expect(errors).toEqual([]);
  expect(dues).toEqual(dues.map((_, i) => dues[0]! + i * PERIOD_MS));
  await expect(older.clerk.put("more", "", LIMIT)).rejects.toMatchObject({ code: "STORE_FULL" });

  // A follower of the latest release has applied the same writes.
  await makeLeader(newer, 2);
  expect(await older.clerk.get("every/prune/.last", LIMIT)).toBe(String(dues.at(-1)));
});

test.each([
  ["this release", current, latest],
  ["the latest release", latest, current],
])("a process with a wrong clock is outvoted by a holder of %s", async (_, holding, joining) => {
  const cluster = await MixedCluster.create({}, 1);
  await cluster.startWith(current);
  const reports: string[] = [];
  const onError = (error: unknown) => void reports.push(String(error));
  const runtime = { ...joining.load("kvraft").realRuntime(), timeOfDay: () => Date.now() + 3 * 86_400_000 };
  await using right = holding.library.connect({ nodes: cluster.nodes });
  await using wrong = joining.library.connect({ nodes: cluster.nodes, runtime });

  const dues: number[] = [];
  const join = ({ clerk }) => clerk.every("vote", PERIOD_MS, ({ dueMs }) => void dues.push(dueMs), { onError });
  const holder = join(right);
  await until(WAIT_MS, "the first run", () => dues.length > 0);
  await using _successor = join(wrong);
  await until(WAIT_MS, "the vote", () => reports.some((report) => report.includes("this machine is 3 days ahead")));
  await holder.close();
  const count = dues.length;
  await until(WAIT_MS, "three more runs", () => dues.length >= count + 3);

  expect(dues).toEqual(dues.map((_, i) => dues[0]! + i * PERIOD_MS));
  expect(dues.at(-1)).toBeLessThan(Date.now() + 5000);
});
