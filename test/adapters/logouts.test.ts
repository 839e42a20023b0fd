// @module-tag slow
// A destroyed session stays destroyed. The real libraries run in test/package/adapters/.

import { EventEmitter } from "node:events";
import { promisify } from "node:util";

import { describe, expect, test, vi } from "vitest";

import { sessionStore } from "../../adapters/express-session.js";
import { makeClerk, type Clerk } from "../../kvraft/index.js";
import { KvraftError } from "../../runtime/index.js";
import { openStore } from "../../server/index.js";
import { shardedStory } from "../harness/sim/sharded-nodes.js";
import { withSlowSyncs } from "../harness/sim/slow-syncs.js";

const DAY_MS = 86_400_000;
const SESSION = { cookie: {}, user: "ada" };
/** The libraries pass their `request.session`, which has methods. */
const OF_REQUEST = { ...SESSION, cart: 1, save() {} };
/** Fastify's new session says that it is one. */
const newSession = (data: object) => ({ ...data, save() {}, isPersisted: () => false });
/** express-openid-connect saves this under the user's name at each back-channel logout. */
const logoutNote = () => ({ cookie: { expires: Date.now() + DAY_MS, maxAge: DAY_MS } });

/** What a wrapper of the store, or a program's own `set`, may make of a session. */
const SHAPES: Record<string, (session: object) => unknown> = {
  "a deep copy": (session) => structuredClone(session),
  "a box": (session) => ({ box: JSON.stringify(session) }),
  "a box beside an expiry": (session) => ({
    cookie: { expires: new Date(Date.now() + DAY_MS) },
    box: JSON.stringify(session),
  }),
  "a box beside the cookie of a note": (session) => ({ ...logoutNote(), box: JSON.stringify(session) }),
  "a box in the cookie": (session) => ({ cookie: { ...logoutNote().cookie, box: JSON.stringify(session) } }),
  "a box as the cookie": (session) => ({ cookie: JSON.stringify(session) }),
  "a box that only toJSON shows": (session) => Object.assign(Object.create({ toJSON: () => session }), logoutNote()),
  "a string": (session) => JSON.stringify(session),
  "an array": (session) => [JSON.stringify(session)],
  bytes: (session) => Buffer.from(JSON.stringify(session)),
  "an expiry, with the data elsewhere": () => ({ cookie: { expires: new Date(Date.now() + DAY_MS), maxAge: DAY_MS } }),
  "an empty object, with the data elsewhere": () => ({}),
};

function sessionsOf(clerk: Clerk, prefix = "s/") {
  const store = sessionStore({ Store: EventEmitter }, clerk, { prefix });
  const names = ["get", "set", "touch", "compareAndSet", "destroy", "all", "length", "clear"];
  return Object.fromEntries(names.map((name) => [name, promisify(store[name])]));
}

const keysOf = async (clerk: Clerk) => (await clerk.list("s/")).entries.map(({ key }) => key);

const ENDINGS = {
  destroy: (store) => store.destroy("id"),
  clear: (store) => store.clear(),
};

const SAVES = {
  set: (store) => store.set("id", OF_REQUEST),
  touch: (store) => store.touch("id", { ...OF_REQUEST, cookie: { path: "/other" } }),
  compareAndSet: (store) =>
    store.compareAndSet("id", "id", OF_REQUEST).catch(({ code }) => expect(code).toBe("ENOENT")),
};

describe.each([
  ["a Clerk", (clerk: Clerk) => clerk],
  ["a wrapped Clerk", (clerk: Clerk) => ({ ...clerk })],
])("on %s", (_, wrap) => {
  test.for(Object.keys(SAVES))("no %s of another process undoes a destroy or a clear, however they overlap", (save) =>
    withSlowSyncs(async ({ clerk, ends, runtime }) => {
      const otherClerk = makeClerk(ends(), { runtime });
      const after = (ms: number, call: () => Promise<void>) => runtime.clock.sleep(ms).then(call);
      for (const [name, end] of Object.entries(ENDINGS)) {
        for (const saveAtMs of [0, 10, 19, 20, 21, 30, 40, 200]) {
          const [one, two] = [clerk, otherClerk].map((each) => sessionsOf(wrap(each), `${name}/${saveAtMs}/`));
          await one.set("id", SESSION);
          await Promise.all([after(20, () => end(one)), after(saveAtMs, () => SAVES[save](two))]);
          const seen = await Promise.all([one.get("id"), two.get("id"), two.all(), two.length()]);
          expect(seen, `${name}, and a save at ${saveAtMs} ms`).toEqual([null, null, {}, 0]);
        }
      }
    }),
  );

  test("a destroyed session is missing even while a slow request saves it", () =>
    withSlowSyncs(async ({ clerk, latencies }) => {
      const { get, set, destroy } = sessionsOf(wrap(clerk));
      await set("id", SESSION);
      await destroy("id");
      const reads = latencies(15, 2, async () => expect(await get("id")).toBeNull());
      await Promise.all([set("id", OF_REQUEST), reads]);
    }));

  test.for(Object.keys(SHAPES))("%s is saved until its logout, and never after it", async (shape) => {
    await using kv = await openStore();
    const { get, set, destroy } = sessionsOf(wrap(kv));
    const [first, second] = [SESSION, { ...SESSION, cart: 1 }].map(SHAPES[shape]);
    for (const data of [first, second]) await set("id", data);
    expect(await get("id")).toEqual(JSON.parse(JSON.stringify(second)));

    await destroy("id");
    const refusal = { code: "ENOENT", message: expect.stringContaining("save it under a new random id") };
    await expect(set("id", second)).rejects.toMatchObject(refusal);
    expect(await get("id")).toBeNull();

    await set("id", newSession({ cookie: {}, user: "bob" }));
    await expect(set("id", second)).rejects.toMatchObject(refusal);
    expect(await get("id")).toEqual({ cookie: {}, user: "bob" });
  });

  test("a touch that bypasses a wrapper leaves its string intact", async () => {
    await using kv = await openStore();
    const { get, set, touch } = sessionsOf(wrap(kv));
    await set("id", "sealed");
    await touch("id", { ...OF_REQUEST, cookie: { path: "/" } });
    expect(await get("id")).toBe("sealed");
  });

  test("a session that moves to another id cannot undo a logout there", async () => {
    await using kv = await openStore();
    const { get, set, destroy } = sessionsOf(wrap(kv));
    await set("plain id", SESSION);
    const loaded = await get("plain id");
    await set("hashed id", loaded);
    await destroy("hashed id");
    await expect(set("hashed id", loaded)).rejects.toMatchObject({ code: "ENOENT" });
    expect(await get("hashed id")).toBeNull();
  });

  test("the note of a back-channel logout is saved again after each login has deleted it", async () => {
    await using kv = await openStore();
    const { get, set, destroy } = sessionsOf(wrap(kv));
    for (let round = 0; round < 3; round++) {
      for (const note of [logoutNote(), logoutNote()]) await set("ada", note);
      expect(await get("ada")).toMatchObject({ cookie: { maxAge: DAY_MS } });
      await destroy("ada");
    }
  });

  test("a test that deletes the prefix saves its own data under an ended id", async () => {
    await using kv = await openStore();
    const { get, set, destroy } = sessionsOf(wrap(kv));
    await set("id", SESSION);
    await destroy("id");
    await kv.deleteRange("s/");
    await set("id", SESSION);
    expect(await get("id")).toEqual(SESSION);
  });

  test.for(Object.keys(ENDINGS))("a new session is saved under the same id after each %s", async (ending) => {
    await using kv = await openStore();
    const store = sessionsOf(wrap(kv));
    for (let round = 0; round < 3; round++) {
      await store.set("id", newSession(SESSION));
      expect([await store.get("id"), await store.length()]).toStrictEqual([SESSION, 1]);
      await store.set("id", { ...(await store.get("id")), round });
      expect(await store.get("id")).toEqual({ ...SESSION, round });
      await ENDINGS[ending](store);
      expect(await store.get("id")).toBeNull();
    }
  });

  test("data from before a logout is refused, also in a copy and after the id is reused", async () => {
    await using kv = await openStore();
    const { get, set, all, destroy } = sessionsOf(wrap(kv));
    await set("id", { ...SESSION, cart: { items: 1 } });
    const loaded = await get("id");
    const stale = [loaded, { ...loaded }, { cookie: {}, cart: loaded.cart }, (await all()).id];
    await destroy("id");
    for (const successor of [null, { cookie: {}, user: "bob" }]) {
      if (successor !== null) await set("id", newSession(successor));
      for (const data of stale) await expect(set("id", data)).rejects.toMatchObject({ code: "ENOENT" });
      await set("id", OF_REQUEST);
      expect(await get("id")).toEqual(successor);
    }
    await set("other", loaded);
    expect(await get("other")).toEqual(loaded);
  });

  test("a touch from before a logout leaves the next session its cookie and its TTL", async () => {
    await using kv = await openStore();
    const { get, set, touch, destroy } = sessionsOf(wrap(kv));
    await set("id", { cookie: { expires: new Date(Date.now() + 30 * DAY_MS) } });
    const remembered = await get("id");
    await destroy("id");
    await set("id", newSession(SESSION));
    await touch("id", remembered);
    expect(await get("id")).toEqual(SESSION);
    expect((await kv.entry("s/id")).ttlMs).toBeLessThanOrEqual(DAY_MS);
  });

  test("a loaded session is not saved, however its save overlaps a logout", () =>
    withSlowSyncs(async ({ clerk, ends, runtime }) => {
      const otherClerk = makeClerk(ends(), { runtime });
      const [one, two] = [clerk, otherClerk].map((each) => sessionsOf(wrap(each)));
      // From the second round on, the id is a reused one.
      for (const saveAtMs of [0, 0, 10, 19, 20, 21, 30, 40, 200]) {
        await one.set("id", newSession(SESSION));
        const loaded = await two.get("id");
        const saving = runtime.clock.sleep(saveAtMs).then(() => two.set("id", loaded).catch(() => {}));
        await Promise.all([runtime.clock.sleep(20).then(() => one.destroy("id")), saving]);
        expect([await two.get("id"), await two.length()], `a save at ${saveAtMs} ms`).toEqual([null, 0]);
      }
    }));

  test.for(["set", "touch"])("a %s whose cookie has expired destroys the session", async (method) => {
    await using kv = await openStore();
    const store = sessionsOf(wrap(kv));
    await store.set("id", SESSION);
    await store[method]("id", { cookie: { expires: new Date(1) } });
    await store.set("id", OF_REQUEST);
    expect(await store.get("id")).toBeNull();
  });

  test("only a stored session leaves a marker, which lasts a day whatever is touched", async () => {
    await using kv = await openStore();
    const { set, touch, destroy } = sessionsOf(wrap(kv));
    await set("id", SESSION);
    await Promise.all([destroy("id"), destroy("anonymous")]);
    await touch("id", { cookie: { expires: new Date(Date.now() + 30 * DAY_MS) } });
    const { entries } = await kv.list("s/", { withTtl: true });
    expect(entries).toMatchObject([{ key: "s/id/%destroyed", ttlMs: DAY_MS }]);
  });

  test("a logout in a full store leaves its marker", async () => {
    await using kv = await openStore({ maxKeys: 2 });
    const { set, destroy } = sessionsOf(wrap(kv));
    await Promise.all([set("a", SESSION), set("b", SESSION)]);
    await expect(set("c", SESSION)).rejects.toMatchObject({ code: "STORE_FULL" });
    await destroy("a");
    expect(await keysOf(kv)).toEqual(["s/a/%destroyed", "s/b"]);
  });
});

test.for(["STORE_FULL", "DISK_FULL"])("a logout works if its marker is refused with %s", async (code) => {
  await using kv = await openStore();
  const { set, destroy } = sessionsOf(kv);
  await set("id", SESSION);
  vi.spyOn(kv, "compare").mockRejectedValue(new KvraftError(code, "no room"));
  await destroy("id");
  expect(await keysOf(kv)).toEqual([]);
});

test("a new session's save through a wrapper succeeds if the Clerk closes during its write", async () => {
  const kv = await openStore();
  const saving = sessionsOf({ ...kv }).set("id", newSession(SESSION));
  await kv.close();
  await expect(saving).resolves.toBeUndefined();
});

test("a logout reports any other failure", async () => {
  await using kv = await openStore();
  vi.spyOn(kv, "compare").mockRejectedValue(new KvraftError("TIMEOUT", "too slow"));
  await expect(sessionsOf(kv).destroy("id")).rejects.toMatchObject({ code: "TIMEOUT" });
});

test(
  "sessions that spread over the shards stay destroyed",
  { tags: "slow" },
  shardedStory(async (nodes) => {
    const { clerk } = await nodes.startStore();
    const { set, clear, length } = sessionsOf(clerk, "s:");
    const ids = Array.from({ length: 20 }, (_, i) => `id/${i}`);
    await Promise.all(ids.map((id) => set(id, SESSION)));
    expect(await length()).toBe(ids.length);
    await clear();
    await Promise.all(ids.map((id) => set(id, OF_REQUEST)));
    expect(await length()).toBe(0);
  }),
);
