// The step in which a minority applies one write wrongly, under ordinary circumstances: a node is down and then needs a
// snapshot, a node joins, the shard moves, a backup runs, or a program follows the key. The operator acts only on a
// conflict (a comparison of the replicas' hashes without a majority) that involves a replica whose state was copied
// from another.
//
// The canary is the key of that write. A replica is *wrong* if it has the misapplied value, and *right* otherwise.
// Replicas compare their hashes, and one that differs from the majority is *rebuilt*: it gets another replica's state.

import { poll } from "../../../../runtime/index.js";
import { shardOf } from "../../../../shards/internal.js";
import { chance, pick } from "../../index.js";
import { Canary } from "../canary.js";
import { codeOf, type Fleet } from "../fleet.js";
import { directoryOf, nameOf, type Service, type Site } from "../inventory.js";
import { comparisonProblem, foldersOf, membersProblem } from "../verdict.js";
import { takeBackup } from "./backups.js";
import { minorityOf } from "./damage.js";
import { add, promote } from "./members.js";
import { wholeFleet, type Step, type StepContext } from "./step.js";

const MIN_VOTERS = 3;
const OBSERVE_MS = 20;
/** The circumstances are set up on a best-effort basis, because faults strike meanwhile. */
const BRIEFLY = { intervalMs: 50, timeoutMs: 4000 };

const ignore = (): void => {};

export const diverge: Step = {
  fits: (site, fleet) =>
    site.members.length + fleet.pool.free.length >= MIN_VOTERS && folderIn(fleet, site) !== undefined,
  // The step may need a free machine at any time, so no other step may run meanwhile.
  claims: wholeFleet,
  async run(site, context) {
    const { fleet, random } = context;
    while (site.voters.length < MIN_VOTERS) await promote.run(site, context);
    // The members that will apply the write wrongly.
    const wrong = await minorityOf(fleet, site, random);
    const folder = folderIn(fleet, site);
    if (folder === undefined) return;
    const canary = new Canary(fleet, site, `${folder}/${random.int(0, 1e6)}`);
    const over = new AbortController();
    site.store.mayDiverge = true;
    site.onRebuild = (member) => canary.onRebuild(member);
    poll(fleet.clock, { intervalMs: OBSERVE_MS, signal: over.signal }, () => canary.observe()).catch(ignore);
    await misapply(site, context, canary, wrong);
    over.abort();
    site.onRebuild = undefined;
  },
};

/** Returns a folder whose keys this cluster stores. */
function folderIn(fleet: Fleet, { members, store }: Site): string | undefined {
  const groups = members.flatMap((member) => fleet.pool.machineOf(member).node?.groupOf("kv").kv?.group ?? []);
  const isServed = (folder: string): boolean =>
    groups.every(({ slots }) => slots.get(shardOf(folder, store.plan.shards))?.state === "serving");
  return foldersOf(store, "canary").find((folder) => !store.isSharded || isServed(folder));
}

async function misapply(site: Site, context: StepContext, canary: Canary, wrong: readonly Service[]): Promise<void> {
  const { fleet, random } = context;
  const { store } = site;
  // The circumstances: `source` is the wrong replica that may lead, `away` a right one that misses the write, and
  // `target` the cluster to which the key's shard moves. With `returnsFirst`, `away` is back before that move.
  const source = pick(random, wrong);
  const others = site.members.filter((member) => !wrong.includes(member));
  const away = chance(random, 0.45) ? pick(random, others) : undefined;
  const joins = chance(random, 0.25) && add.fits(site, fleet);
  const targets = store.groups.filter((group) => group !== site);
  const target = targets.length > 0 && chance(random, 0.7) ? pick(random, targets) : undefined;
  const returnsFirst = target === undefined || chance(random, 0.6);
  const isCalm = isQuiet(fleet);

  if (chance(random, 0.7)) await lead(fleet, source);
  if (away !== undefined) fleet.pool.stop(away, true);
  const follower = follow(fleet, site, canary.key);
  for (const member of wrong) canary.misapplyOn(member);
  await fleet.command(store.home, `put ${canary.key}`, ({ clerk }) => clerk.put(canary.key, canary.right));
  const backup = chance(random, 0.3) && target === undefined ? takeBackup(context, store) : undefined;
  if (away !== undefined || joins) await leadFromSnapshot(fleet, source);
  if (away !== undefined && returnsFirst) await bringBack(fleet, away);
  if (target !== undefined) {
    context.involved.push(target);
    if (isQuiet(fleet)) canary.target = target;
    await move(fleet, canary, target, { timeoutMs: BRIEFLY.timeoutMs });
  }
  if (away !== undefined && !returnsFirst) await bringBack(fleet, away);
  await backup;
  if (joins) await addDespiteConflict(site, context, canary);
  const hadConflict = await settle(fleet, site, canary);
  if (target !== undefined) await move(fleet, canary, target);

  // A wrong replica must make its clients read again. That is checked only in an undisturbed run, because a replica
  // that restarts, or is replaced, never learns that it has served a wrong value.
  if (isCalm && away === undefined && !joins && target === undefined && !hadConflict) {
    const stored = canary.valueOn(source);
    await fleet.until("wrongValueRecalled", () =>
      follower.value === stored ? null : `a program still follows "${String(follower.value)}" for ${canary.key}`,
    );
  }
  follower.close();
}

/**
 * Adds a node. If it copies a wrong leader's state, the comparison may find no majority. In that case the new node
 * catches up only once the operator lets a right replica lead.
 */
async function addDespiteConflict(site: Site, context: StepContext, canary: Canary): Promise<void> {
  const { fleet } = context;
  const added = new AbortController();
  const mend = async (): Promise<void> => {
    const [right] = canary.rightVoters;
    const replicas = site.voters.map((voter) => fleet.pool.machineOf(voter).node?.groupOf("kv").integrity.status());
    if (right !== undefined && replicas.some((each) => each?.comparison?.verdict === "conflict")) {
      await lead(fleet, right);
    }
  };
  poll(fleet.clock, { intervalMs: BRIEFLY.timeoutMs, signal: added.signal }, mend).catch(ignore);
  await add.run(site, context).finally(() => added.abort());
}

/** Returns whether all scheduled faults have ended, and the nodes have had time to reconnect. */
const isQuiet = ({ calmAtMs, clock, reconnectMs }: Fleet): boolean =>
  calmAtMs === 0 || calmAtMs + reconnectMs < clock.now();

function follow(fleet: Fleet, { store }: Site, key: string): { value: unknown; close(): void } {
  const client = fleet.connect(store.home, { connectTimeoutMs: Infinity });
  const follower = { value: undefined as unknown, close: () => void client.close() };
  const run = async (): Promise<void> => {
    for await (const { values } of client.clerk.follow(key)) follower.value = values.get(key);
  };
  run().catch((error: Error) => (follower.value = error.message));
  return follower;
}

/** Tries to make a node the leader. */
async function lead(fleet: Fleet, member: Service): Promise<void> {
  if (!member.isVoter) return;
  await poll(fleet.clock, BRIEFLY, async () => {
    const groups = member.site.members.map((each) => fleet.pool.machineOf(each).node?.groupOf("kv"));
    const leader = groups.find((group) => group?.isLeader);
    if (leader?.leader === member.address.id) return true;
    // The promise of a node that crashes never settles.
    const transfer = leader?.raft.transferLeadership(member.address.id).catch(ignore);
    await Promise.race([transfer, fleet.clock.sleep(BRIEFLY.timeoutMs)]);
    return false;
  });
}

/** After a snapshot and a restart, a leader has no old entries. It must send its state to each node that lags. */
async function leadFromSnapshot(fleet: Fleet, member: Service): Promise<void> {
  const machine = fleet.pool.machineOf(member);
  await fleet.clock.sleep(200);
  machine.node?.snapshot("kv").catch(ignore);
  await fleet.clock.sleep(200);
  fleet.note(`${nameOf(member)} restarts from its snapshot`);
  fleet.pool.start(member);
  await lead(fleet, member);
}

async function bringBack(fleet: Fleet, member: Service): Promise<void> {
  fleet.note(`${nameOf(member)} returns`);
  member.site.store.features.add("deadMember");
  fleet.pool.start(member);
  await fleet.until("membersReached", () => membersProblem(fleet, member.site));
}

/** Asks for a move of the key's shard. While the replicas differ, the store calls it off and tries again later. */
async function move(fleet: Fleet, canary: Canary, target: Site, limits: { timeoutMs?: number } = {}): Promise<void> {
  const shard = canary.shard as number;
  const isExpected = (error: unknown): boolean => limits.timeoutMs !== undefined && codeOf(error) === "TIMEOUT";
  await fleet.command(target.store.home, `shards move ${shard} ${target.name}`, ({ shards }) =>
    shards.move(shard, target.name, limits).catch((error: unknown) => isExpected(error) || Promise.reject(error)),
  );
}

/** Waits until the replicas agree, and resolves to whether that has needed the operator. */
async function settle(fleet: Fleet, site: Site, canary: Canary): Promise<boolean> {
  const valuesOf = (): unknown[] => site.members.map((member) => canary.valueOn(member));
  const chosen = (): Service => canary.rightVoters[0] ?? (site.voters[0] as Service);
  for (let hadConflict = false; ; hadConflict = true) {
    let areEqual = false;
    await fleet.until("damageRepaired", async () => {
      // A rebuild that a conflict holds up can go on as soon as a right replica leads.
      if (needsOperator(fleet, site)) await lead(fleet, chosen());
      areEqual = new Set(valuesOf()).size === 1;
      if (!areEqual && !needsOperator(fleet, site)) return `${canary.key} is ${valuesOf().join()}`;
      return membersProblem(fleet, site) ?? comparisonProblem(fleet, site);
    });
    if (areEqual) return hadConflict;
    await keep(fleet, canary, chosen());
    await fleet.clock.sleep(BRIEFLY.intervalMs);
  }
}

/**
 * Returns whether every voter is rebuilding or sees a conflict, and at least one is rebuilding or has a state that was
 * copied from another replica.
 */
function needsOperator(fleet: Fleet, { voters }: Site): boolean {
  const replicas = voters.map((voter) => fleet.pool.machineOf(voter).node?.groupOf("kv").integrity.status());
  const isStuck = replicas.every((each) => each?.isRebuilding || each?.comparison?.verdict === "conflict");
  return isStuck && replicas.some((each) => each?.isRebuilding || each?.comparison?.isCopy);
}

/** Does what the manual advises: the chosen replica leads, and those that differ are replaced one by one. */
async function keep(fleet: Fleet, canary: Canary, chosen: Service): Promise<void> {
  const { site } = chosen;
  for (const member of site.members.filter((each) => canary.valueOn(each) !== canary.valueOn(chosen))) {
    const machine = fleet.pool.machineOf(member);
    await lead(fleet, chosen);
    fleet.note(`${nameOf(member)} is replaced, to keep the state of ${nameOf(chosen)}`);
    machine.stop(false);
    machine.disk.lose(directoryOf(member));
    member.settings = { ...member.settings, nodes: site.nodes, replaceLostData: true };
    fleet.pool.start(member);
    await fleet.until("membersReached", () => membersProblem(fleet, site));
  }
}
