import { X509Certificate } from "node:crypto";

import { describe, expect, test } from "vitest";

import { authService, type AuthHost } from "../../etcd/auth.js";
import type { Replica } from "../../etcd/replica.js";
import type { Credentials, PendingRights, Rights } from "../../etcd/rpc.js";
import { OpKind, StepKind } from "../../kvraft/internal.js";
import type { UserRecord } from "../../server/protocol/admin.js";
import { Access } from "../../server/node/users/access.js";
import { removeUser, setUser, UserStore } from "../../server/system-group/users.js";
import { namesAnyNode, Keyring, randomUserSecret, silentLogger, type Secret } from "../../transport/index.js";
import { callOf, etcdStory } from "../harness/sim/etcd-story.js";
import { forSeeds } from "../harness/sim/seeds.js";
import { Authority } from "../transport/certificates.js";

const SECRET = { peer: "the secret of the nodes", client: "the secret of the clients" };
const DENIED = "etcdserver: permission denied";
const NO_CERTIFICATE = "needs a valid client certificate";
const FAILED = "authentication failed";
const INVALID = "invalid auth token";
const bytesOf = (text: string): string => Buffer.from(text).toString("latin1");

type Changes = Partial<AuthHost> & { secret?: Secret };

/** One node's auth service, with its users and audit log. */
function nodeOn(replica: Replica, changes: Changes = {}, known?: UserStore) {
  const keyring = new Keyring({ secret: "secret" in changes ? changes.secret : SECRET });
  const state = { isCurrent: true };
  const users = known ?? new UserStore(undefined, () => state.isCurrent);
  const lines: string[] = [];
  const warn = (details: object, text: string): void => void lines.push(`${text} ${JSON.stringify(details)}`);
  const access = new Access(users, replica.runtime.clock, { ...silentLogger, warn });
  const { authenticate, identify } = authService(replica, {
    clusterId: "kvraft",
    keyring,
    needsCertificate: false,
    isCertificateEnough: false,
    isNode: (certificate) => namesAnyNode(certificate, undefined),
    users,
    operate: (...args) => access.operate(...args),
    logDenial: (...args) => access.logDenial(...args),
    ...changes,
  });
  const from = (more: Partial<Credentials>): Credentials => ({ ...callOf().credentials, ...more });
  const logIn = async (name: string, password: string, certificate?: X509Certificate): Promise<string> =>
    (await authenticate({ name, password }, callOf({ credentials: from({ certificate }) }))).token;
  const as = (token?: string, certificate?: X509Certificate): Rights =>
    identify(from({ token, certificate })) as Rights;
  const asLater = (token: string) => (identify(from({ token })) as PendingRights)(callOf().signal);
  /** Adds a user, or replaces its secret. */
  const add = (name: string, read: string[] = [], write = read): string => {
    const { secret, verifier } = randomUserSecret(replica.runtime, name, SECRET);
    users.apply(setUser({ name, role: "client", read, write, verifier }));
    return secret;
  };
  const change = (name: string, fields: Partial<UserRecord>) =>
    users.apply(setUser({ ...users.find(name)!, ...fields }));
  const user = async (name: string, read: string[], write = read) => as(await logIn(name, add(name, read, write)));
  return { state, keyring, users, lines, logIn, as, asLater, add, change, user };
}

type Start = (changes?: Changes, users?: UserStore) => ReturnType<typeof nodeOn>;

/** A test that needs no store. */
const alone = (tell: (start: Start, now: () => number) => Promise<void>) => () =>
  forSeeds(1, (runtime) =>
    tell(
      (...args) =>
        nodeOn(
          {
            runtime,
            header: () => ({}),
            untilClusterIdIsKnown: () => {},
            store: { revision: 1 },
          } as unknown as Replica,
          ...args,
        ),
      () => runtime.clock.now(),
    ),
  );

describe("logging in", () => {
  test(
    "without a secret and TLS there is no login, and every caller has all rights",
    alone(async (start) => {
      const { logIn, as } = start({ secret: undefined, users: null });
      await expect(logIn("root", "x")).rejects.toThrow("authentication is not enabled");
      const rights = as("a token of another cluster");
      expect([rights.user, rights.check("write", "\0", "\0")]).toEqual(["", undefined]);
      expect(rights.checkLease("write", 7, callOf(), ["k"])).toBeUndefined();
      expect(await rights.operate("move", async () => 1)).toBe(1);
    }),
  );

  test(
    "each secret logs in under its own name only",
    alone(async (start) => {
      const { logIn, as, add, lines } = start();
      const web = add("web");
      const root = add("root");
      const logins = [
        ["root", SECRET.peer, ""],
        ["root", `${SECRET.peer}\n`, ""],
        ["default", SECRET.client, "default"],
        ["web", web, "web"],
        ["web", web.slice("web:".length), "web"],
        ["root", root, "root"],
      ] as const;
      for (const [name, password, user] of logins) expect(as(await logIn(name, password)).user).toBe(user);
      const NOT_ROOT = "the password is not the nodes' secret";
      const NOT_ITS = "the password is not the user's present secret";
      const wrong = [
        ["root", SECRET.client, "the clients' secret logs in only as default, or as the user of the certificate"],
        ["root", "", NOT_ROOT],
        ["root", web, "the password is the secret of another user"],
        ["web", `web:${"A".repeat(43)}:${"A".repeat(43)}`, "the password is a secret of another cluster"],
        ["web", root.replace("root", "web"), NOT_ITS],
        ["absent", web.replace("web", "absent"), "there is no such user"],
        ["default", web.replace("web", "default"), NOT_ITS],
        [SECRET.peer, "root", "the password is neither a user's nor the clients' secret"],
      ] as const;
      for (const [name, password] of wrong) await expect(logIn(name, password)).rejects.toThrow(FAILED);
      expect(lines.map((line) => line.split(" {")[0])).toEqual(
        wrong.map(([, , reason]) => `denied: log in on the etcd port: ${reason}`),
      );
      expect(lines[4]).toContain('{"audit":true,"user":"web","address":"127.0.0.1"}');
      expect(() => as()).toThrow("user name is empty");
    }),
  );

  test(
    "a user's new secret ends its earlier token",
    alone(async (start) => {
      const { logIn, as, add } = start();
      const token = await logIn("web", add("web"));
      expect(as(token).user).toBe("web");
      const secret = add("web");
      expect(() => as(token)).toThrow(INVALID);
      expect(as(await logIn("web", secret)).user).toBe("web");
    }),
  );

  test(
    "a flood of logins is paced, and does not delay a secret that is already verified",
    { tags: "slow" },
    alone(async (start, now) => {
      const { logIn, add } = start();
      const web = add("web");
      const old = add("other");
      add("other");
      await logIn("web", web);
      const startedAt = now();
      const messageOf = (login: Promise<string>) => login.catch((error: Error) => error.message);
      // A caller that has never had a user's secret is refused before any costly work.
      const guess = `web:${"A".repeat(43)}:${"A".repeat(43)}`;
      await Promise.all(Array.from({ length: 20 }, () => messageOf(logIn("web", guess))));
      const flood = Promise.all(Array.from({ length: 260 }, () => messageOf(logIn("other", old))));
      await logIn("web", web);
      expect(now()).toBe(startedAt);
      expect((await flood).filter((message) => message.includes("too many requests"))).toHaveLength(4);
      expect(now() - startedAt).toBeGreaterThan(2500);
    }),
  );

  test(
    "a node that is confirming its users accepts a caller by the last ones, and waits before it refuses one",
    alone(async (start, now) => {
      const { logIn, as, asLater, add, state, users } = start();
      const secret = add("web", [""]);
      const tokens = [await logIn("web", secret), await logIn("default", SECRET.client)];
      state.isCurrent = false;
      const startedAt = now();
      expect([await logIn("web", secret), await logIn("default", SECRET.client)]).toEqual(tokens);
      expect(tokens.map((token) => as(token).user)).toEqual(["web", "default"]);
      expect(now()).toBe(startedAt);
      await expect(asLater(`${tokens[0]}x`)).rejects.toThrow(INVALID);
      await expect(logIn("absent", secret.replace("web", "absent"))).rejects.toThrow(FAILED);
      expect(now() - startedAt).toBeGreaterThanOrEqual(6000);

      const other = start();
      const early = other.add("new");
      const waiting = Promise.all([logIn("new", early), asLater(await other.logIn("new", early))]);
      as(await logIn("root", SECRET.peer)).check("write", "k", "");
      users.apply(setUser(other.users.find("new")!));
      state.isCurrent = true;
      expect((await waiting)[1].user).toBe("new");
    }),
  );

  test(
    "a node that has never confirmed its users accepts only root",
    alone(async (start) => {
      const other = start();
      const secret = other.add("web");
      const users = new UserStore(undefined, () => false);
      users.apply(setUser(other.users.find("web")!));
      const { logIn, as, asLater } = start({}, users);
      await expect(logIn("web", secret)).rejects.toThrow("request timed out");
      await expect(asLater(await other.logIn("web", secret))).rejects.toThrow("request timed out");
      expect(as(await logIn("root", SECRET.peer)).user).toBe("");
    }),
  );
});

describe("a token", () => {
  test(
    "works on every node that has the same secrets and cluster id, however it spells them",
    alone(async (start) => {
      const { logIn, add, users } = start();
      const secrets = { root: SECRET.peer, default: SECRET.client, web: add("web") };
      const tokens = await Promise.all(Object.entries(secrets).map((login) => logIn(...login)));
      const usersOn = (secret: Secret, clusterId = "kvraft") => {
        const { as } = start({ secret, clusterId }, users);
        return Promise.all(tokens.map((token) => (async () => as(token).user)().catch(() => null)));
      };
      expect(await usersOn({ peer: `${SECRET.peer}\r\n`, client: `${SECRET.client}\n` })).toEqual([
        "",
        "default",
        "web",
      ]);
      expect(await usersOn({ ...SECRET, client: "a new secret" })).toEqual(["", null, "web"]);
      expect(await usersOn({ ...SECRET, peer: "a new secret" })).toEqual([null, null, "web"]);
      expect(await usersOn(SECRET, "another")).toEqual([null, null, null]);
    }),
  );

  test(
    "that rests on the nodes' secret ends with the previous secret",
    alone(async (start) => {
      const { logIn, as, add, keyring } = start();
      const secrets = { root: SECRET.peer, default: SECRET.client, web: add("web", [""]) };
      const tokens = await Promise.all(Object.entries(secrets).map((login) => logIn(...login)));
      const secret = { peer: "the new secret of the nodes", client: "the new secret of the clients" };
      keyring.update({ secret, previousSecret: SECRET });
      expect(await logIn("root", SECRET.peer)).toBe(tokens[0]);
      const renewed = await logIn("root", secret.peer);
      const open = tokens.map((token) => as(token));
      keyring.update({ secret });
      // A user's signed token does not rest on it.
      const ended = 2;
      for (const token of tokens.slice(0, ended)) expect(() => as(token)).toThrow(INVALID);
      for (const rights of open.slice(0, ended)) expect(() => rights.check("read", "k", "")).toThrow(INVALID);
      for (const rights of [...open.slice(ended), as(renewed)]) rights.check("read", "k", "");
      await expect(logIn("root", SECRET.peer)).rejects.toThrow(FAILED);
    }),
  );

  test(
    "of a user's old secret lasts as long as the overlap, also in an open stream",
    alone(async (start, now) => {
      const { logIn, as, add, change, users } = start();
      const old = add("web", [""]);
      const { verifier } = users.find("web")!;
      const token = await logIn("web", old);
      const open = as(token);
      const renewed = add("web", [""]);
      const previous = { verifier: verifier!, untilMs: Math.ceil(now()) + 100 };
      change("web", { nodesKey: new Uint8Array(32), previous });
      expect(await logIn("web", old)).toBe(token);
      for (const rights of [open, as(token)]) rights.check("read", "k", "");
      // Each login with a secret that is new to the node takes time.
      while (now() <= previous.untilMs) await logIn("other", add("other"));
      expect(() => as(token)).toThrow(INVALID);
      expect(() => open.check("read", "k", "")).toThrow(DENIED);
      await expect(logIn("web", old)).rejects.toThrow(FAILED);
      as(await logIn("web", renewed)).check("read", "k", "");
    }),
  );

  test(
    "is invalid if any character differs",
    alone(async (start) => {
      const { logIn, as, add } = start();
      add("wec");
      const secrets = { root: SECRET.peer, default: SECRET.client, web: add("web") };
      for (const [name, password] of Object.entries(secrets)) {
        const token = await logIn(name, password);
        const changed = Array.from(
          token,
          (old, i) => token.slice(0, i) + (old === "c" ? "u" : "c") + token.slice(i + 1),
        );
        for (const other of [...changed, token.slice(0, -1), `${token}é`, `n${token.slice(1, 43)}`]) {
          expect(() => as(other)).toThrow(INVALID);
        }
      }
    }),
  );

  test(
    "ends with a new secret, a new role or the user's removal, but not with new prefixes",
    alone(async (start) => {
      const { logIn, as, add, change, users } = start();
      const secret = add("web", ["a/"]);
      const token = await logIn("web", secret);
      const open = as(token);
      change("web", { read: ["b/"] });
      for (const rights of [open, as(token)]) rights.check("read", "b/1", "");
      expect(() => open.check("read", "a/1", "")).toThrow(DENIED);
      await expect(open.operate("move", async () => {})).rejects.toThrow(DENIED);
      change("web", { role: "operator" });
      expect(() => as(token)).toThrow(INVALID);
      const promoted = await logIn("web", secret);
      await as(promoted).operate("move", async () => {});
      const replaced = add("web", ["b/"]);
      expect(() => as(token)).toThrow(INVALID);
      expect(() => open.check("read", "b/1", "")).toThrow(DENIED);
      await expect(logIn("web", secret)).rejects.toThrow(FAILED);
      const tokens = [await logIn("web", replaced), await logIn("default", SECRET.client)];
      for (const name of ["web", "default"]) users.apply(removeUser(name));
      for (const each of tokens) expect(() => as(each)).toThrow(INVALID);
      await expect(logIn("default", SECRET.client)).rejects.toThrow(FAILED);
    }),
  );
});

test(
  "a certificate identifies its user, and a cluster with a secret demands that too",
  alone(async (start) => {
    const authority = new Authority("the cluster's");
    const [node, web, other] = ["1", "web", "other"].map((name) => new X509Certificate(authority.issue(name).cert));
    const plain = start({ needsCertificate: true, secret: undefined });
    plain.add("web");
    expect([node, web, other].map((each) => plain.as(undefined, each).user)).toEqual(["", "web", "default"]);
    expect(() => plain.as()).toThrow(NO_CERTIFICATE);
    await expect(plain.logIn("web", "x", web)).rejects.toThrow("authentication is not enabled");

    const { as, logIn } = start({ needsCertificate: true }, plain.users);
    for (const each of [node, web]) expect(() => as(undefined, each)).toThrow("user name is empty");
    await expect(logIn("root", SECRET.peer)).rejects.toThrow(NO_CERTIFICATE);
    const token = await logIn("web", SECRET.client, web);
    const ofDefault = await logIn("default", SECRET.client, other);
    expect([as(token, web).user, await logIn("default", SECRET.client, web)]).toEqual(["web", token]);
    expect(() => as(token, other)).toThrow(INVALID);
    expect(() => as(ofDefault, web)).toThrow(INVALID);
    expect(() => as(token)).toThrow(NO_CERTIFICATE);

    plain.users.apply(removeUser("default"));
    expect(() => plain.as(undefined, other)).toThrow(DENIED);
  }),
);

test(
  "a range must lie within one permitted prefix",
  alone(async (start) => {
    const { user, lines } = start();
    const rights = await user("web", ["a/b/", "a/", "a0", "é", "\ud83d", "k\u{10feff}"], []);
    const allowed = [
      ["a/"],
      ["a/\xff"],
      ["k\xff", "l"],
      ["a/", "a0"],
      ["a/b/", "a/c"],
      ["a/z", "a/a"],
      [bytesOf("é"), bytesOf("ê")],
    ];
    for (const [key, end = ""] of allowed) rights.check("read", key!, end);
    const denied = [["a"], [""], ["a", "a0"], ["a/", "a0\0"], ["a/", "a1"], ["a/", "\0"], ["\0", "\0"], ["é"]];
    for (const [key, end = ""] of [...denied, [bytesOf("\ufffd")]]) {
      expect(() => rights.check("read", key!, end), `${key} ${end}`).toThrow(DENIED);
    }
    expect(() => rights.check("write", "a/1", "")).toThrow(DENIED);
    expect(lines[2]).toBe(
      'denied: read "a" to "a0" {"audit":true,"role":"client","user":"web","address":"127.0.0.1",' +
        '"remedy":"a grant is a prefix, so shorten it to cover similar keys; ' +
        'an operator can allow it: kvraft user add web --grant --read a"}',
    );
    (await user("all", ["x", ""])).check("write", "\0", "\0");
  }),
);

test(
  "a lease takes the right to all its keys, also on a replica that lags",
  etcdStory(async ({ replica, cluster }) => {
    const { user, as, logIn } = nodeOn(replica(2));
    const a = await user("a", ["a/", "z/"]);
    const b = await user("b", ["a/", "z/", "b/"], ["a/", "b/"]);
    const root = as(await logIn("root", SECRET.peer));
    const call = callOf();
    const attach = (...keys: string[]) =>
      replica(0).write([OpKind.etcdTxn, [], keys.map((key) => [StepKind.put, key, "", 7, 0] as const), []]);
    cluster.isolate(2);
    await replica(0).write([OpKind.etcdGrant, 7, 600_000, "a"]);
    await attach("a/1", "a/2", "z/1");
    cluster.heal();
    await Promise.all([
      expect(b.checkLease("write", 7, call)).rejects.toThrow(DENIED),
      expect(root.checkLease("write", 7, call, ["a/3", "b/1"])).rejects.toThrow(DENIED),
    ]);
    await b.checkLease("read", 7, call);
    await a.checkLease("write", 7, call, ["z/2"]);
    await b.checkLease("write", 8, call, ["b/1"]);
    expect([root.checkLease("write", 7, call), root.checkLease("write", 7, call, ["a/3"])]).toEqual([
      undefined,
      undefined,
    ]);
    expect(a.checkLease("write", 0, call, ["a/3"])).toBeUndefined();
    await attach("m");
    await expect(a.checkLease("write", 7, call)).rejects.toThrow(DENIED);
  }),
);

test(
  "a user's check of a lease waits until the users are confirmed, and goes by the newer rights",
  { tags: "slow" },
  etcdStory(async ({ replica, runtime }) => {
    const { user, change, state } = nodeOn(replica(0));
    const a = await user("a", ["a/"]);
    await replica(0).write([OpKind.etcdGrant, 7, 600_000, "a"]);
    await replica(0).write([OpKind.etcdTxn, [], [[StepKind.put, "a/1", "", 7, 0]], []]);

    state.isCurrent = false;
    const checked = a.checkLease("write", 7, callOf());
    await runtime.clock.sleep(1000);
    change("a", { write: ["b/"] });
    state.isCurrent = true;
    await expect(checked).rejects.toThrow(DENIED);
  }),
);
