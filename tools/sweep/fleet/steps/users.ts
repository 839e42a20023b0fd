// The steps that add, change and remove guests: users other than the one that the simulated applications log in as.

import { chance, pick } from "../../index.js";
import { codeOf, type Fleet } from "../fleet.js";
import { nameOf, type Guest, type Site, type Store } from "../inventory.js";
import { foldersOf, usersProblem } from "../verdict.js";
import { isHome, wholeStore, type Step, type StepContext } from "./step.js";

const NAMES = ["ann", "bob"];
/** The objects that these steps claim (lock), so that no other step changes the users meanwhile. */
const guestsOf = ({ store }: Site): object[] => [store.guests];

/**
 * Gives a user a new secret and the right to write under one prefix, and checks that it has that right and no other.
 */
async function setGuest({ fleet, random, involved }: StepContext, store: Store, name: string): Promise<void> {
  involved.push(...store.sites);
  const [prefix, other] = chance(random, 0.5) ? (["x", "y"] as const) : (["y", "x"] as const);
  const write = [prefix];
  const secret = await fleet.command(store.home, `user add ${name}`, ({ users }) =>
    users.set(name, { write, newSecret: true }),
  );
  revoke(store, name);
  const guest = { secret: String(secret), write };
  store.guests.set(name, guest);
  await awaitUsers(fleet, store);
  await checkRights(fleet, store, name, guest, other);
}

function revoke({ guests, revoked }: Store, name: string): void {
  const { secret } = guests.get(name) ?? {};
  if (secret !== undefined) revoked.add(secret);
  guests.delete(name);
}

function awaitUsers(fleet: Fleet, store: Store): Promise<void> {
  return fleet.until("usersAgree", () => usersProblem(fleet, store));
}

async function checkRights(
  fleet: Fleet,
  store: Store,
  name: string,
  { secret, write }: Guest,
  other: string,
): Promise<void> {
  const isWritten = await fleet.command(
    store.home,
    `put as ${name}`,
    async ({ clerk }) => {
      await Promise.all(foldersOf(store, String(write)).map((folder) => clerk.put(`${folder}/key`, name)));
      return clerk.put(`${other}/key`, name).then(
        () => true,
        (error: unknown) => (codeOf(error) === "NOT_PERMITTED" ? false : Promise.reject(error)),
      );
    },
    secret,
  );
  if (isWritten) fleet.fail("usersAgree", `${name} has written ${other}/key, but may write only ${write.join(", ")}`);
}

export const addUser: Step = {
  fits: (site) => isHome(site) && site.store.guests.size < NAMES.length,
  claims: guestsOf,
  run: ({ store }, context) => setGuest(context, store, NAMES.find((name) => !store.guests.has(name)) as string),
};

/** Returns a user of the store, whom it adds first if there is none. */
async function anyGuest(context: StepContext, store: Store): Promise<string> {
  if (store.guests.size === 0) await setGuest(context, store, pick(context.random, NAMES));
  return pick(context.random, [...store.guests.keys()]);
}

export const changeUser: Step = {
  fits: isHome,
  claims: guestsOf,
  run: async ({ store }, context) => setGuest(context, store, await anyGuest(context, store)),
};

/** Removes a user, sometimes while a shard group is off. The operator does not repeat the command for that group. */
export const removeUser: Step = {
  fits: isHome,
  claims: wholeStore,
  async run({ store }, context) {
    const { fleet, random } = context;
    const name = await anyGuest(context, store);
    const absent = store.sites.length > 1 && chance(random, 0.4) ? pick(random, store.sites.slice(1)).members : [];
    for (const member of absent) {
      fleet.note(`stop ${nameOf(member)}`);
      fleet.pool.stop(member, false);
    }
    await fleet.command(store.home, `user remove ${name}`, ({ users }) =>
      users.remove(name, { timeoutMs: 2000 }).catch((error: Error) => {
        // An attempt that has failed may have removed the user.
        if (codeOf(error) !== "NO_SUCH_USER" && !/has not reached/.test(error.message)) throw error;
      }),
    );
    revoke(store, name);
    for (const member of absent) fleet.pool.start(member);
    await awaitUsers(fleet, store);
  },
};
