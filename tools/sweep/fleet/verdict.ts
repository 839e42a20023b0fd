// The checks that compare a fleet's clusters with what the operator has set up, and with what the simulated
// applications have written. Each `...Problem` function returns null if all is well.

import { shardOf } from "../../../shards/internal.js";
import { codeOf, type Fleet } from "./fleet.js";
import { nameOf, textOf, type Service, type Site, type Store } from "./inventory.js";
import { APP_USER } from "./programs/program.js";

const JOINER_POLL_MS = 50;
const USERS_TIMEOUT_MS = 5000;

/** Returns a folder in each shard of a store. Their names begin with `prefix`. */
export function foldersOf({ plan }: Store, prefix: string): string[] {
  const count = Math.max(1, plan.shards);
  const folders = new Map<number, string>();
  for (let i = 0; folders.size < count; i++) folders.set(shardOf(`${prefix}${i}`, count), `${prefix}${i}`);
  return [...folders.values()];
}

const describe = (id: number, address: string, isVoter: boolean): string =>
  `${id}=${address}${isVoter ? "" : " (learner)"}`;

/**
 * Describes a member that does not take part in every group, or whose groups have other members than the operator's.
 */
export function membersProblem(fleet: Fleet, site: Site): string | null {
  const wanted = site.members.map(({ address, isVoter }) => describe(address.id, textOf(address), isVoter)).sort();
  const problemOf = (member: Service): string | string[] => {
    const status = fleet.pool.machineOf(member).node?.status();
    if (status?.isAdmitted !== true) return `${nameOf(member)} is not admitted`;
    const addresses = new Map([
      [status.id, status.advertised],
      ...status.peers.map(({ id, address }) => [id, address] as const),
    ]);
    return Object.entries(status.groups).flatMap(([name, { members, leader, isCaughtUp, isChangingMembers }]) => {
      const where = `group ${name} of ${nameOf(member)}`;
      if (leader === null || !isCaughtUp) return `${where} has no leader, or has not caught up`;
      const listed = members?.members ?? [];
      const found = listed
        .map(({ id, address, isVoter }) => describe(id, address || String(addresses.get(id)), isVoter))
        .sort();
      const isDone = isChangingMembers !== true && String(found) === String(wanted);
      return isDone ? [] : `${where} has the members ${found.join(", ")}, and should have ${wanted.join(", ")}`;
    });
  };
  return site.members.flatMap(problemOf)[0] ?? null;
}

/** Describes a replica that is being rebuilt, or has not replaced its files yet. */
export function comparisonProblem(fleet: Fleet, site: Site): string | null {
  const isBusy = (member: Service): boolean => {
    const groups = Object.values(fleet.pool.machineOf(member).node?.status().groups ?? {});
    return groups.some(({ isRebuilding, disk }) => isRebuilding || disk?.damagedFiles !== 0);
  };
  const busy = site.members.find(isBusy);
  return busy === undefined ? null : `${nameOf(busy)} is still being rebuilt`;
}

/**
 * Checks that no Raft group makes a new node a voter while another group has sent it nothing. Resolves once the node
 * has entries of all groups.
 */
export async function watchJoiner(fleet: Fleet, joiner: Service): Promise<void> {
  const { id } = joiner.address;
  // An old member list would name the earlier node with this id as a voter.
  if ([...joiner.site.nodes, ...joiner.site.former].some((node) => node.id === id)) return;
  for (; joiner.site.joiners.has(joiner); await fleet.clock.sleep(JOINER_POLL_MS)) {
    const groups = Object.entries(fleet.pool.machineOf(joiner).node?.status().groups ?? {});
    const [empty] = groups.find(([, { lastIndex }]) => lastIndex === 0) ?? [];
    if (groups.length > 0 && empty === undefined) return;
    for (const [name, { members: list }] of groups) {
      if (!list?.members.some((member) => member.id === id && member.isVoter)) continue;
      fleet.fail("votesWithData", `${nameOf(joiner)} votes in group ${name}, and has nothing of group ${empty}`);
    }
  }
}

/** Describes a cluster whose users differ from the store's, as the operator has set them. */
export async function usersProblem(fleet: Fleet, store: Store): Promise<string | null> {
  const wanted = [...store.guests].map(([name, { write }]) => `${name}:${write.join()}`).sort();
  const problemOf = async (site: Site): Promise<string[]> => {
    const users = await fleet.command(site, "user list", (client) => client.users.list());
    const guests = users.filter(({ name }) => name !== APP_USER && name !== "default");
    const found = guests.map(({ name, write }) => `${name}:${write.join()}`).sort();
    const isRight = String(found) === String(wanted) && users.some(({ name }) => name === APP_USER);
    return isRight ? [] : [`${site.name} has the users ${found.join(", ")}, and should have ${wanted.join(", ")}`];
  };
  const [problem = await removedProblem(fleet, store)] = (await Promise.all(store.sites.map(problemOf))).flat();
  // A cluster that differs is asked again after a pause, because each question takes a new connection.
  if (problem !== null) await fleet.clock.sleep(1000);
  return problem;
}

/** Describes a cluster that remembers other removed users than the one with the shard map. */
async function removedProblem(fleet: Fleet, { sites }: Store): Promise<string | null> {
  if (sites.length < 2) return null;
  const read = (site: Site) => fleet.command(site, "user list", ({ users }) => users.read(USERS_TIMEOUT_MS));
  const replies = await Promise.all(sites.map(read));
  const names = replies.map(({ removed }) => removed.toSorted().join(", "));
  const odd = names.findIndex((each) => each !== names[0]);
  return odd < 0 ? null : `${sites[odd]?.name} remembers the removal of [${names[odd]}], and should of [${names[0]}]`;
}

/** Checks that a store, or a trial of it, has every write that was acknowledged before `atMs`. */
export async function checkKeys(fleet: Fleet, home: Site, atMs: number): Promise<void> {
  const { ledger, secret } = home.store;
  const { keys } = ledger;
  const values = await fleet.command(
    home,
    "get",
    ({ clerk }) => Promise.all(keys.map((key) => clerk.get(key))),
    secret,
  );
  for (const [i, key] of keys.entries()) {
    const problem = ledger.problemOf(key, values[i] as string, atMs);
    if (problem !== null) fleet.fail("rightCluster", `in ${home.name} at ${home.addresses.join(",")}, ${problem}`);
  }
}

/** Checks that no cluster of a store accepts a secret that has been revoked. */
async function checkRevoked(fleet: Fleet, store: Store): Promise<void> {
  for (const secret of store.revoked) {
    const isRefusedBy = (site: Site): Promise<boolean> =>
      fleet.command(
        site,
        "log in with a revoked secret",
        (client) =>
          client.ready().then(
            () => false,
            (error: unknown) => codeOf(error) === "REFUSED" || Promise.reject(error),
          ),
        secret,
      );
    const refusals = await Promise.all(store.sites.map(isRefusedBy));
    const open = store.sites.find((_, i) => !refusals[i]);
    if (open !== undefined) fleet.fail("usersAgree", `${open.name} accepts a revoked secret`);
  }
}

/** The checks at the end of a run, when all faults have ended. */
export async function checkStore(fleet: Fleet, store: Store): Promise<void> {
  for (const site of store.sites) await fleet.until("membersReached", () => membersProblem(fleet, site));
  await checkKeys(fleet, store.home, fleet.clock.now());
  if (store.guests.size + store.revoked.size === 0) return;
  await fleet.until("usersAgree", () => usersProblem(fleet, store));
  await checkRevoked(fleet, store);
}
