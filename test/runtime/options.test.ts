// @module-tag quick

import { expect, test } from "vitest";

import { Known } from "../../kvraft/client/arguments.js";
import { startKVServer } from "../../kvraft/index.js";
import { Network } from "../../labrpc/index.js";
import { makeRaft, Persister } from "../../raft/index.js";
import {
  CALL_OPTIONS,
  checkEveryOption,
  checkOptions,
  checkSettingNames,
  InvalidArgumentError,
  errorBeforeStart,
} from "../../runtime/index.js";
import { openStore, PaxosNode } from "../../server/index.js";
import { LinkNetwork, simulate, startCluster } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

const PUT = [...CALL_OPTIONS, "ttlMs", "lease"];
const LIST = Known.list;
const WATCH = ["signal", "from"];

test("absent options, known names and undefined values pass", () => {
  class Settings {
    timeoutMs = 5;
  }
  for (const options of [undefined, {}, { ttlMs: 1 }, { ttl: undefined }, new Settings(), Object.create(null)]) {
    expect(() => checkOptions("put", options, PUT)).not.toThrow();
  }
});

test.each([
  ["ttl", PUT, "use ttlMs, which is a duration in milliseconds"],
  ["expireIn", PUT, "did you mean ttlMs (in milliseconds)?"],
  ["PX", PUT, "did you mean ttlMs"],
  ["ttl_ms", PUT, "did you mean ttlMs"],
  ["timeout", PUT, "did you mean timeoutMs"],
  ["timeotMs", PUT, "did you mean timeoutMs"],
  ["abortSignal", PUT, "did you mean signal?"],
  ["startAfter", LIST, "did you mean after?"],
  ["befor", LIST, "did you mean before?"],
  ["revision", LIST, "did you mean at?"],
  ["revision", WATCH, "did you mean from?"],
  ["timeoutMs", [], "it takes no options"],
])("the option %s is refused with the right name", (name, known, hint) => {
  for (const options of [{ [name]: 1 }, Object.create({ [name]: 1 })]) {
    expect(() => checkOptions("call", options, known)).toThrow(InvalidArgumentError);
    expect(() => checkOptions("call", options, known)).toThrow(`call has no option ${name}; ${hint}`);
  }
});

test.each([
  ["put", "NX", "for a conditional write, use putIf"],
  ["append", "ttlMs", "valid options: signal, timeoutMs"],
  ["append", "expireIn", "valid options"],
  ["get", "at", "valid options"],
  ["transaction", "at", "valid options"],
  ["observe", "from", "valid options"],
  ["delete", "value", "valid options"],
  ["deleteRange", "limit", "valid options"],
  ["get", "password", "valid options"],
])("%s refuses %s, for which it has no counterpart", (call, name, hint) => {
  expect(() => checkOptions(call, { [name]: 1 }, CALL_OPTIONS)).toThrow(`${call} has no option ${name}; ${hint}`);
});

test("a call that gets an option of another call changes nothing", () =>
  simulate({ seed: SEED }, async (runtime) => {
    await using kv = await openStore({ runtime });
    const options = { timeoutMs: 20_000, ttlMs: 60_000 };
    await kv.put("session", "open", options);
    await expect(kv.delete("session", options)).rejects.toThrow(/delete has no option ttlMs; .*Leave it out/);
    expect(await kv.get("session")).toBe("open");
  }));

test.each([
  [5000, "5000; if that is the key's expected version, use putIf. If it is a duration, pass { ttlMs }"],
  ["a secret", "a string;"],
  [() => {}, "a function"],
  [[], "an array"],
  [null, "null"],
  [true, "true"],
  [new Uint8Array(1), "a byte array"],
  [Promise.resolve({}), "a Promise"],
  [new AbortController().signal, "an AbortSignal; did you mean { signal }?"],
])("%s is refused in place of options", (options, found) => {
  expect(() => checkOptions("put", options, PUT)).toThrow(`the options of put must be an object, not ${found}`);
});

test("a call that can lose data also refuses an unknown name whose value is undefined", () => {
  checkEveryOption("deleteRange", { signal: undefined }, Known.deleteRange);
  expect(() => checkEveryOption("deleteRange", { befor: undefined }, Known.deleteRange)).toThrow("mean before?");
});

test("settings refuse every unknown name", () => {
  checkSettingNames("start", { logger: 1 }, ["logger"]);
  expect(() => checkSettingNames("start", { loger: 1 }, ["logger"])).toThrow("did you mean logger?");
  expect(() => checkSettingNames("start", { extra: 1 }, ["logger"])).toThrow("unknown setting extra");
});

test("options inside options are checked too", async () => {
  await simulate({ seed: SEED }, async (runtime) => {
    const start = (options: object) => () => startCluster(runtime, { servers: 1, run: () => {}, ...options });
    expect(start({ conditions: { delay: [1, 2] } })).toThrow("did you mean delayMs");
    expect(start({ disk: { syncMS: [1, 2] } })).toThrow("did you mean syncMs");
    expect(start({ processor: { bytesPerMS: 1 } })).toThrow("did you mean bytesPerMs");
  });
  await expect(simulate({ seed: SEED, pace: { every: 1 } as never }, async () => {})).rejects.toThrow("mean everyMs");
  const config = { nodes: [{ id: 1, host: "127.0.0.1", port: 1 }], myid: 1 };
  expect(() => new PaxosNode(config, { dataDir: "data" } as never)).toThrow("put it in the configuration");
  expect(new PaxosNode(config, config as never).id).toBe(1);
});

test("an RPC refuses a timeout, which it would ignore", async () => {
  await simulate({ seed: SEED }, async (runtime) => {
    for (const end of [new Network(runtime).makeEnd("a"), new LinkNetwork(runtime).host("a").end("b")]) {
      await expect(end.call("A.B", [], { timeoutMs: 5 } as never)).rejects.toThrow("call has no option timeoutMs");
      expect(await end.call("A.B", [], "urgent")).toBeNull();
    }
  });
});

test("a controller in place of its signal is refused", () => {
  expect(errorBeforeStart("put", { signal: new AbortController() as never })?.message).toContain(
    "must be an AbortSignal",
  );
});

test("makeRaft refuses the options of a service, and a service gives its engine none of them", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const ends = [new Network(runtime).makeEnd("a")];
    const options = { servers: ends, me: 0, persister: new Persister(), maxRaftState: -1, runtime };
    expect(() => makeRaft({ ...options, peers: ends })).toThrow("makeRaft has no option servers");
    startKVServer({ ...options, engine: makeRaft }).kill();
  }));

test("a version is refused where the write would ignore it", () => {
  expect(() => checkOptions("delete", { version: 3 }, ["signal"])).toThrow(/conditional write/);
});

const FOREIGN_BOUNDS =
  "to end endKey rangeEnd lt lte until start startKey gt gte cursor since startRevision fromRevision";

test.each([
  ["put", PUT, "ttlSeconds ttlSec ttlS expire expireAt expires expiresIn expiresAt expiry", /use ttlMs, .*not seconds/],
  ["put", PUT, "expiration expirationTtl maxAge EX EXAT PXAT", /use ttlMs, .*not seconds or a date/],
  ["put", PUT, "timeoutSeconds timeoutSec deadline deadlineMs wait waitMs maxWait", /use timeoutMs, .*not seconds/],
  ["put", PUT, "abort abortController cancel cancelToken cancellationToken", /use signal, which is an AbortSignal/],
  ["put", PUT, "leaseId", /not the id alone/],
  ["scan", LIST, "count max pageSize batchSize", /the whole call/],
  ["list", LIST, FOREIGN_BOUNDS, /bounds are keys.*with reverse/],
  ["tx.list", Known.listStep, `${FOREIGN_BOUNDS} revision rev`, /bounds are keys.*with reverse/],
  ["deleteRange", Known.deleteRange, `${FOREIGN_BOUNDS} revision rev`, /bounds are keys.*before \(exclusive\)$/],
  ["watch", WATCH, "after since start startKey startAfter gt gte cursor", /first revision to report \(inclusive\)/],
  ["connect", ["dataDir", "secret", "tls"], "path password ssl", /use \w+, which is (?!undefined)/],
  ["shards.leave", ["from"], "revision since", /valid options/],
  ["countKeys", CALL_OPTIONS, "limit prefix offset", /valid options/],
])("%s explains a name that a plain renaming could get wrong (%#)", (call, known, names, says) => {
  for (const name of names.split(" ")) expect(() => checkOptions(call, { [name]: 1 }, known), name).toThrow(says);
});

test.each([
  ["put", "condition", PUT, "use putIf"],
  ["put", "requestId", PUT, "valid options: signal, timeoutMs, ttlMs, lease. Leave it out"],
  ["list", "form", LIST, "did you mean from?"],
  ["list", "skip", LIST, "pass the last key of the previous page as after"],
  ["deleteRange", "exact", Known.deleteRange, "use delete(key)"],
  ["deleteRange", "dryRun", Known.deleteRange, "use list or countKeys"],
  ["transaction", "endAtReturn", CALL_OPTIONS, "remove it"],
  ["openStore", "filename", ["dataDir"], "use dataDir, which is a directory"],
])("%s refuses %s, and says what to do instead", (call, name, known, advice) => {
  expect(() => checkOptions(call, { [name]: 1 }, known)).toThrow(advice);
});

test("a number in place of options is not taken for a bound", () => {
  expect(() => checkOptions("putJSON", 5, PUT)).toThrow("use putIf");
  expect(() => checkOptions("touch", 5, PUT)).toThrow("did you mean { ttlMs } or { timeoutMs }?");
  expect(() => checkOptions("list", 5, LIST)).toThrow("did you mean { limit } or { timeoutMs }?");
  expect(() => checkOptions("watch", 5, WATCH)).toThrow("did you mean { from }?");
});
