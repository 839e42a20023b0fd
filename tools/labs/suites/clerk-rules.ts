// The lab tester's rule tests for the key/value labs. Each loses or repeats the messages of one clerk, so that a single
// rule decides the result. That clerk's calls pass through a `ClerkLink`, a proxy that can lose their requests or
// replies. From its first `setFate` on, the link also records the requests, so that it can deliver late copies.
//
// The first part tests the store with versioned puts (labs kvsrv and kv), and the second the store with appends (labs
// 3A and 3B).

import { ClerkLink } from "../clusters/clerk-link.js";
import type { PutResult } from "../contract-2025.js";
import { within } from "../deadline.js";
import { KVCluster } from "../clusters/kv-cluster.js";
import type { LabClerk } from "../clusters/lab-clerk.js";
import { type Lab, LabError } from "../lab.js";
import type { Guarantee } from "../guarantees.js";
import type { Suite } from "../test.js";
import type { RecordedClerk } from "../checks/versioned-history.js";

/** A store that has a majority answers well within this time. */
const CALL_TIMEOUT_MS = 20_000;
/** Messages are lost for this long, in which a clerk tries every server several times. */
const OUTAGE_MS = 2000;
/** A new clerk needs up to this long to try the servers that it cannot reach, and then the one that it can. */
const SEARCH_MS = 300;
/** The pause between clerks whose requests should not all time out together. */
const STAGGER_MS = 130;
/** The value of maxRaftState that turns snapshots off. */
const NO_SNAPSHOTS = -1;
/** A versioned put names the version that it expects its key to have, and raises that by one. */
const VERSION_OF_MISSING_KEY = 0;
/** A new leader gets this many commands, to overwrite all entries of a deposed one, including resent requests. */
const OVERWRITING_COMMANDS = 40;

function linkOf(lab: Lab): ClerkLink {
  const link = new ClerkLink(lab.clock);
  lab.describers.push(() => link.describe());
  return link;
}

/** Awaits a call that nothing holds up any longer, and fails the test if it does not return in time. */
function expectReturn<T>(lab: Lab, what: string, call: Promise<T>): Promise<T> {
  const complain = (): string =>
    `${what} has not returned in ${CALL_TIMEOUT_MS / 1000} s, although all messages arrive`;
  return within(lab, CALL_TIMEOUT_MS, call, complain, "resends");
}

// ---- the store with versioned puts

/** A test's store, in which `clerk` has put "first" into the key "k". `link` controls that clerk's messages. */
interface VersionedScene {
  readonly lab: Lab;
  readonly link: ClerkLink;
  readonly clerk: RecordedClerk;
  /** A second clerk, whose messages all arrive. */
  readonly other: RecordedClerk;
}

type MakeClerk = (link?: ClerkLink) => RecordedClerk;

/** Puts "second" while messages are lost, runs `meanwhile`, and returns the result once they arrive again. */
async function putDuring(
  { lab, link, clerk }: VersionedScene,
  fate: "loseRequest" | "loseReply",
  meanwhile: () => Promise<unknown>,
): Promise<PutResult> {
  link.setFate(fate);
  const put = lab.spawn(() => clerk.put("k", "second", 1));
  await lab.sleep(OUTAGE_MS);
  await meanwhile();
  link.setFate("deliver");
  return await expectReturn(lab, "put(k)", put);
}

/** Adds the rules of a versioned clerk. Each test calls `startStore` for a store of its own. */
export function versionedRules(suite: Suite, startStore: (lab: Lab) => MakeClerk): void {
  const rule = (title: string, body: (scene: VersionedScene) => Promise<void>): void =>
    suite.test(`rule: ${title} (${suite.part})`, async (lab) => {
      const makeClerk = startStore(lab);
      const link = linkOf(lab);
      const clerk = makeClerk(link);
      // A clerk that has not found the leader yet may have to resend its first put.
      await expectReturn(lab, "get(k)", clerk.check("k", "", VERSION_OF_MISSING_KEY));
      await expectReturn(lab, "put(k)", clerk.expectPut("k", "first", VERSION_OF_MISSING_KEY, "OK"));
      await body({ lab, link, clerk, other: makeClerk() });
    });

  rule("a get is resent until a server replies", async ({ lab, link, clerk }) => {
    link.setFate("loseRequest");
    const get = lab.spawn(() => clerk.get("k"));
    await lab.sleep(OUTAGE_MS);
    link.setFate("deliver");
    const { err, version } = await expectReturn(lab, "get(k)", get);
    // Only a server knows the version, so any other result comes from a clerk that has given up.
    if (version !== 1) throw new LabError(`get(k) returned ${err}, although no server had replied`, "resends");
  });

  rule("a put is resent until a server replies", async (scene) => {
    const result = await putDuring(scene, "loseRequest", () => Promise.resolve());
    const { version } = await scene.other.get("k");
    if (version !== 2) throw new LabError(`put(k) returned ${result}, and no server has applied it`, "resends");
  });

  rule("a put whose reply is lost is not reported as refused", async (scene) => {
    // The other clerk reads the new value. The history then fails the test if the put returns ErrVersion or ErrNoKey.
    await putDuring(scene, "loseReply", () => scene.other.get("k"));
    await scene.other.check("k", "second", 2);
  });

  rule("a put in doubt does not overwrite a later one", async (scene) => {
    const { other } = scene;
    let overwritten = 0;
    await putDuring(scene, "loseReply", async () => {
      const { version } = await other.get("k");
      await other.expectPut("k", "third", version, "OK");
      overwritten = version;
    });
    await other.check("k", "third", overwritten + 1);
  });

  rule("a put that is refused at once returns ErrVersion", async (scene) => {
    // An earlier put had to be resent. That must not make the clerk report ErrMaybe for the next put.
    await putDuring(scene, "loseReply", () => Promise.resolve());
    await scene.clerk.get("k");
    await scene.clerk.expectPut("k", "too old", 1, "ErrVersion");
  });
}

// ---- the store with appends

/** One clerk tries each call, on a missing key and on one that exists, without any fault. */
export async function plainCalls(lab: Lab): Promise<void> {
  const clerk = new KVCluster(lab, { servers: 3 }).makeClerk();
  const expect = async (key: string, expected: string, rule: string): Promise<void> => {
    const value = await expectReturn(lab, `get(${key})`, clerk.get(key));
    if (value !== expected) {
      throw new LabError(`get(${key}) returned ${JSON.stringify(value)}, expected "${expected}": ${rule}`);
    }
  };
  await expect("a", "", 'a missing key reads as ""');
  await expectReturn(lab, "put(a)", clerk.put("a", "1"));
  await expect("a", "1", "put creates a missing key");
  await expectReturn(lab, "append(b)", clerk.append("b", "2"));
  await expect("b", "2", 'append takes a missing key for ""');
  await expectReturn(lab, "append(a)", clerk.append("a", "3"));
  await expect("a", "13", "append adds to the end of the value");
  await expectReturn(lab, "put(a)", clerk.put("a", "4"));
  await expect("a", "4", "put replaces the value");
}

/** A test's cluster, in which `clerk` has put "a" into the key "k". `link` controls that clerk's messages. */
interface AppendScene {
  readonly lab: Lab;
  readonly cluster: KVCluster;
  readonly link: ClerkLink;
  readonly clerk: LabClerk;
  /**
   * Fails the test, as a violation of `guarantee`, unless another clerk reads `value`. `after` says what has happened.
   */
  readonly expect: (value: string, after: string, guarantee?: Guarantee) => Promise<void>;
}

function addRule(suite: Suite, title: string, maxRaftState: number, body: (scene: AppendScene) => Promise<void>): void {
  suite.test(`rule: ${title} (${suite.part})`, async (lab) => {
    const cluster = new KVCluster(lab, { servers: 3, maxRaftState });
    const link = linkOf(lab);
    const clerk = cluster.makeClerk(cluster.all, link);
    const reader = cluster.makeClerk();
    await expectReturn(lab, "put(k)", clerk.put("k", "a"));
    const expect = async (value: string, after: string, guarantee: Guarantee = "exactlyOnce"): Promise<void> => {
      const found = await expectReturn(lab, "get(k)", reader.get("k"));
      if (found !== value) {
        throw new LabError(`after ${after}, get(k) returned "${found}", expected "${value}"`, guarantee);
      }
    };
    await expect("a", 'put(k, "a")', "linearizable");
    await body({ lab, cluster, link, clerk, expect });
  });
}

/**
 * Appends "b" while its replies are lost. After `meanwhile` they arrive again, and the append must have taken effect
 * once.
 */
async function appendInDoubt(
  { lab, link, clerk, expect }: AppendScene,
  what: string,
  meanwhile: () => Promise<void>,
): Promise<void> {
  link.setFate("loseReply");
  const append = lab.spawn(() => clerk.append("k", "b"));
  await lab.sleep(OUTAGE_MS);
  await meanwhile();
  link.setFate("deliver");
  await expectReturn(lab, "append(k)", append);
  await expect("ab", `one append(k, "b") that was resent ${what}`);
}

async function restartAll({ lab, cluster }: AppendScene): Promise<void> {
  for (const server of cluster.all) cluster.shutdownServer(server);
  for (const server of cluster.all) cluster.startServer(server);
  cluster.connectAll();
  await lab.sleep(OUTAGE_MS);
}

/** Writes until the servers have taken a snapshot of everything before. */
async function fillLog({ lab, cluster }: AppendScene, maxRaftState: number): Promise<void> {
  const writer = cluster.makeClerk();
  const value = "x".repeat(100);
  for (let bytes = 0; bytes < 4 * maxRaftState; bytes += value.length) {
    await expectReturn(lab, "put(filler)", writer.put("filler", value));
  }
}

/**
 * Checks that a server tells entries apart by their clerk, and not only by their request's number.
 *
 * Five clerks append at a leader that is cut off from the majority. Meanwhile other clerks, the rivals, fill the same
 * log indexes at its successor. All clerks are new, so all requests have the same number. When the partition heals, the
 * old leader applies the rivals' entries, and must not take them for the five appends.
 *
 * `order` says whether the five clerks begin before or after the rivals.
 */
async function contestIndexes({ lab, cluster, clerk }: AppendScene, order: "before" | "after"): Promise<void> {
  const { majority, minority } = cluster.chooseSides();
  cluster.partition(majority, minority);
  const appendEach = (keys: readonly string[], servers: readonly number[]): Promise<unknown> =>
    Promise.all(keys.map((key) => cluster.makeClerk(servers).append(key, "b")));
  const rivalKeys = Array.from({ length: OVERWRITING_COMMANDS }, (_, i) => `rival-${order}-${i}`);
  const fillIndexes = (): Promise<unknown> => expectReturn(lab, "an append", appendEach(rivalKeys, majority));
  const keys = Array.from({ length: 5 }, (_, i) => `${order}-${i}`);

  let appends: Promise<unknown>;
  if (order === "before") {
    appends = lab.spawn(() => appendEach(keys, minority));
    await fillIndexes();
  } else {
    await fillIndexes();
    appends = lab.spawn(() => appendEach(keys, minority));
    await lab.sleep(SEARCH_MS);
  }
  cluster.connectAll();
  await lab.sleep(OUTAGE_MS);
  cluster.connectClerks();
  await expectReturn(lab, "an append", appends);

  for (const key of keys) {
    const found = await expectReturn(lab, `get(${key})`, clerk.get(key));
    if (found === "b") continue;
    const call = `append(${key}, "b") has returned, but get(${key}) returned "${found}"`;
    if (found !== "") throw new LabError(call, "exactlyOnce");
    const cause = `It first went to S${minority[0]}, a deposed leader, where another clerk's entry took its index`;
    const hint =
      "Compare the clerk's id as well as the request's number before a handler confirms the entry at its index. " +
      "Different clerks use the same numbers.";
    throw new LabError(`${call}. ${cause}`, "exactlyOnce", { hint });
  }
}

/** Adds the rules of 3A. */
export function sessionRules(suite: Suite): void {
  addRule(suite, "two clerks are not taken for each other", NO_SNAPSHOTS, async ({ lab, cluster, expect }) => {
    for (const text of ["b", "c"]) await expectReturn(lab, "append(k)", cluster.makeClerk().append("k", text));
    await expect("abc", 'two new clerks appended "b" and "c"');
  });

  addRule(suite, "a resent append takes effect once", NO_SNAPSHOTS, (scene) =>
    appendInDoubt(scene, "because its replies were lost", () => Promise.resolve()),
  );

  addRule(suite, "a new leader knows the appends that took effect", NO_SNAPSHOTS, (scene) =>
    appendInDoubt(scene, "to a new leader", async () => {
      const { majority, minority } = scene.cluster.chooseSides();
      scene.cluster.partition(majority, minority);
      await scene.lab.sleep(2 * OUTAGE_MS);
      scene.cluster.connectAll();
    }),
  );

  addRule(suite, "restarted servers know the appends that took effect", NO_SNAPSHOTS, (scene) =>
    appendInDoubt(scene, "after all servers had restarted", () => restartAll(scene)),
  );

  addRule(
    suite,
    "a late copy of an earlier request has no effect",
    NO_SNAPSHOTS,
    async ({ lab, link, clerk, expect }) => {
      // Record the next request, so that it can be delivered again.
      link.setFate("deliver");
      await expectReturn(lab, "put(k)", clerk.put("k", "b"));
      const deliverCopies = link.prepareCopies();
      await expectReturn(lab, "put(k)", clerk.put("k", "c"));
      deliverCopies();
      await lab.sleep(OUTAGE_MS);
      await expect("c", 'put(k, "b"), put(k, "c") and a late copy of the first');
    },
  );

  addRule(suite, "a deposed leader does not confirm a lost append", NO_SNAPSHOTS, async ({ lab, cluster, clerk }) => {
    const { majority, minority } = cluster.chooseSides();
    cluster.partition(majority, minority);
    // A server may give up on a request after a while. With several clerks, one is still waiting when the partition
    // heals.
    const appends = new Map<string, Promise<void>>();
    for (const key of ["v", "w", "x", "y", "z"]) {
      appends.set(
        key,
        lab.spawn(() => cluster.makeClerk(minority).append(key, "b")),
      );
      await lab.sleep(STAGGER_MS);
    }

    // A single clerk takes the indexes of those appends. Its requests have rising numbers, so unlike in
    // `contestIndexes`, a server that compares only those numbers mostly passes.
    const writer = cluster.makeClerk(majority);
    for (let i = 0; i < OVERWRITING_COMMANDS; i++) {
      await expectReturn(lab, "put(other)", writer.put("other", String(i)));
    }
    cluster.connectAll();
    await lab.sleep(OUTAGE_MS);
    cluster.connectClerks();
    for (const [key, append] of appends) {
      await expectReturn(lab, `append(${key})`, append);
      const found = await expectReturn(lab, `get(${key})`, clerk.get(key));
      if (found === "b") continue;
      const call = `append(${key}, "b") first went to S${minority[0]}, a leader without a majority, and has returned`;
      throw new LabError(`${call}, but get(${key}) returned "${found}"`, "exactlyOnce");
    }
  });

  addRule(suite, "another clerk's entry does not confirm a request", NO_SNAPSHOTS, async (scene) => {
    // Some leaders step down soon without a majority, so they accept only the early requests.
    await contestIndexes(scene, "before");
    // Some handlers give up soon, so only the late requests still wait when the partition heals.
    await contestIndexes(scene, "after");
  });
}

/** Adds the rules of 3B. */
export function snapshotRules(suite: Suite, maxRaftState: number): void {
  addRule(suite, "a restarted server begins with its snapshot", maxRaftState, async (scene) => {
    await fillLog(scene, maxRaftState);
    await restartAll(scene);
    await scene.expect("a", 'put(k, "a"), a snapshot and a restart of all servers', "linearizable");
  });

  addRule(suite, "a snapshot knows the appends that took effect", maxRaftState, async (scene) => {
    const { lab, link, clerk, expect } = scene;
    // Record the next request, so that it can be delivered again.
    link.setFate("deliver");
    await expectReturn(lab, "append(k)", clerk.append("k", "b"));
    await fillLog(scene, maxRaftState);
    await restartAll(scene);
    await expect("ab", 'append(k, "b"), a snapshot and a restart of all servers', "linearizable");
    const deliverCopies = link.prepareCopies();
    deliverCopies();
    await lab.sleep(OUTAGE_MS);
    await expect("ab", 'append(k, "b"), a snapshot, a restart of all servers and a late copy of the append');
  });
}
