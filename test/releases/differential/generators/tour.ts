// Generates a tour: a program that calls every method in a random order, on odd keys, and awaits each call. Nothing
// overlaps, so even its revisions and versions are the same in every run.

import { SeededRandom, type Random } from "../../../../runtime/index.js";
import { METHODS, namesOf } from "../methods/index.js";
import { targetOf } from "../methods/method.js";
import type { Call, Program } from "../program.js";
import { pick, shuffled } from "./pick.js";

/** The adapters escape some of these characters, and the last two keys sort differently in UTF-8 and UTF-16. */
export const ODD_KEYS = [
  "",
  "a/b",
  "a%2Fb",
  "a:b",
  "a/",
  "/",
  "a b\0\n",
  "__proto__",
  "a".repeat(300),
  "a\uFFFD",
  "a🙂",
];
const LONE_SURROGATE = "\uD800";
export const VALUES = ["1", "41", "-7", "", "text", "ü🙂\0", '{"a":[1,null]}', "null"];

/** For each target, a method that creates a key, and the read that tells most about it. */
const PLAIN_METHODS: Readonly<Record<string, readonly [write: string, read: string]>> = {
  clerk: ["clerk.put", "clerk.entry"],
  keyv: ["keyv.set", "keyv.get"],
  unstorage: ["unstorage.setItem", "unstorage.getItemRaw"],
  sessions: ["sessions.set", "sessions.get"],
  limiter: ["limiter.increment", "limiter.get"],
};

export function tour(seed: number, host: Program["host"]): Program {
  const random = new SeededRandom(seed);
  const keys = ["a", pick(random, ODD_KEYS), pick(random, ODD_KEYS)];
  const callOf = (method: string): Call => ({
    method,
    key: pick(random, keys),
    otherKey: pick(random, keys),
    value: pick(random, VALUES),
  });
  const methods = namesOf("read", "write", "compound", "pair", "range", "solo");
  const ofClerk = methods.filter((method) => targetOf(method) === "clerk");
  const varied = shuffled(random, ofClerk).slice(0, 12);
  const calls = [...methods.map(callOf), ...varied.map((method) => vary(random, callOf(method)))];
  const open = [...shuffled(random, calls).flatMap((call) => surround(random, call)), ...namesOf("job").map(callOf)];
  const closed = shuffled(random, methods).slice(0, 12).map(callOf);
  return {
    seed,
    host,
    servers: random.next() < 0.1 ? 3 : 1,
    wrapper: pick(random, ["none", "none", "none", "proxy", "heir", "replaced methods", "promise"] as const),
    outage: "none",
    isTraced: random.next() < 0.7,
    calls: [...open, ...closed],
    closeBefore: open.length,
    closeBy: pick(random, namesOf("close")),
  };
}

/** Often writes a call's key before it and reads the key after it, because later calls soon erase its effect. */
function surround(random: Random, call: Call): Call[] {
  const [write, read] = PLAIN_METHODS[targetOf(call.method)];
  const { key } = call;
  const before = random.next() < 0.5 ? [{ method: write, key, value: pick(random, VALUES) }] : [];
  const after = METHODS[call.method].kind !== "read" && random.next() < 0.8 ? [{ method: read, key, value: "" }] : [];
  return [...before, call, ...after];
}

const WITHOUT_ON_REVISION = /^clerk\.(countKeys|elect|follow|lease|lock|observe|semaphore|tryLock|watch|withLock)\b/;

/** Gives a call a rare option, or makes it fail before it is sent. */
function vary(random: Random, call: Call): Call {
  const variations: Partial<Call>[] = [{ timeoutMs: 0 }, { timeoutMs: -1 }, { key: LONE_SURROGATE }];
  if (!WITHOUT_ON_REVISION.test(call.method)) {
    variations.push({ callback: "onRevision" }, { callback: "onRevision" }, { callback: "onRevison" });
  }
  if (METHODS[call.method].kind === "read") variations.push({ abortAfterMs: 0 });
  return { ...call, ...pick(random, variations) };
}
