import { expect, test } from "vitest";

import { NameCache, type WatchedName } from "../../transport/dns/name-cache.js";

/** A resolver whose lookups end when the test says so. */
class ManualResolver {
  readonly threads = 2;
  readonly cache = new NameCache(this);
  readonly inFlight: string[] = [];
  nowMs = 0;
  readonly #answers = new Map<string, (address: string | null) => void>();

  now(): number {
    return this.nowMs;
  }

  lookup(name: string): Promise<string[]> {
    this.inFlight.push(name);
    return new Promise((resolve, reject) => {
      this.#answers.set(name, (address) => (address === null ? reject(new Error("EAI_AGAIN")) : resolve([address])));
    });
  }

  request(name: string): WatchedName {
    const watched = this.cache.watch(name);
    watched.refresh();
    return watched;
  }

  /** Null fails the lookup. */
  async answer(name: string, address: string | null): Promise<void> {
    this.inFlight.splice(this.inFlight.indexOf(name), 1);
    this.#answers.get(name)?.(address);
    await Promise.resolve();
  }
}

test("callers share one lookup, and keep the last good address while lookups are slow or fail", async () => {
  const resolver = new ManualResolver();
  resolver.request("a");
  const name = resolver.request("a");
  expect(resolver.inFlight).toEqual(["a"]);
  await resolver.answer("a", "10.0.0.1");
  name.refresh();
  resolver.nowMs += 1000;
  expect(name.trouble()).toBe("the DNS lookup of a takes over 1000 ms");
  await resolver.answer("a", null);
  expect([name.addresses(), name.trouble()]).toEqual([["10.0.0.1"], "the DNS lookup of a fails (EAI_AGAIN)"]);
  resolver.nowMs += 100;
  name.refresh();
  await resolver.answer("a", "10.0.0.2");
  expect([name.addresses(), name.trouble()]).toEqual([["10.0.0.2"], null]);
});

test("only a first lookup that succeeds slowly sets the time from which a name is usable", async () => {
  const resolver = new ManualResolver();
  const quick = resolver.request("quick");
  await resolver.answer("quick", "10.0.0.1");
  const slow = resolver.request("slow");
  const failed = resolver.request("failed");
  resolver.nowMs += 1000;
  expect(slow.usableForMs()).toBe(0);
  await resolver.answer("slow", "10.0.0.2");
  await resolver.answer("failed", null);

  quick.refresh();
  resolver.nowMs += 1500;
  await resolver.answer("quick", "10.0.0.1");
  expect([quick, slow, failed].map((name) => name.usableForMs())).toEqual([Infinity, 1500, Infinity]);
});

test("names that have failed take turns on one thread", async () => {
  const resolver = new ManualResolver();
  const dead = ["x", "y", "z"];
  for (const name of dead) resolver.request(name);
  for (const name of dead) await resolver.answer(name, null);
  for (const turn of [...dead, ...dead]) {
    resolver.nowMs += 10_000;
    for (const name of [...dead, "living"]) resolver.request(name);
    expect(resolver.inFlight).toEqual([turn, "living"]);
    await resolver.answer("living", "10.0.0.1");
    await resolver.answer(turn, null);
  }
});

test("a failing name backs off, for two seconds at most", async () => {
  const resolver = new ManualResolver();
  const starts: number[] = [];
  for (; resolver.nowMs < 8000; resolver.nowMs += 50) {
    resolver.request("x");
    if (resolver.inFlight.length === 0) continue;
    starts.push(resolver.nowMs);
    await resolver.answer("x", null);
  }
  expect(starts).toEqual([0, 100, 300, 700, 1500, 3100, 5100, 7100]);
});

test("a queued lookup never starts once its callers have left", async () => {
  const resolver = new ManualResolver();
  for (const name of ["a", "b", "c"]) resolver.request(name).close();
  await resolver.answer("a", "10.0.0.1");
  expect(resolver.inFlight).toEqual(["b"]);
  resolver.request("c");
  expect(resolver.inFlight).toEqual(["b", "c"]);
});

test("only the last 1,000 unused names are kept, for a minute", async () => {
  const resolver = new ManualResolver();
  const isKnown = (name: string): boolean => resolver.cache.watch(name).addresses().length > 0;
  for (let i = 0; i <= 1001; i++) {
    resolver.request(`n${i}`).close();
    await resolver.answer(`n${i}`, "10.0.0.1");
  }
  expect(["n1", "n2"].map(isKnown)).toEqual([false, true]);
  resolver.nowMs += 60_000;
  expect(["n2", "n3"].map(isKnown)).toEqual([true, false]);
});
