import { describe, expect, test } from "vitest";

import { makeService, Server, type ClientEnd } from "../../../labrpc/index.js";
import {
  LinkNetwork,
  MachineClock,
  simulate,
  startCluster,
  type LinkConditions,
  type NetMessage,
  type Process,
  type SimRuntime,
} from "../../../sim/internal.js";
import { SEED } from "../../harness/runner/depth.js";

function setUp(runtime: SimRuntime, conditions: Partial<LinkConditions> = {}) {
  const log: string[] = [];
  const note =
    (what: string) =>
    (message: NetMessage, why = ""): undefined =>
      void log.push(`${what} ${message.leg} ${why}`.trim());
  const observer = { delivered: note("delivered"), dropped: note("dropped"), duplicated: note("duplicated") };
  const network = new LinkNetwork(runtime, { conditions, observer });
  const calls: unknown[] = [];
  const service = makeService("Echo", {
    Say: (args: unknown) => {
      calls.push(args);
      return { said: args };
    },
    Wait: () => new Promise(() => {}),
    Fail: () => {
      throw new Error("no");
    },
  });
  network.host("b").serve(new Server(service));
  return { network, log, calls, end: network.host("a").end("b") };
}

describe("stress", () => {
  test("messages share the bandwidth of their link, and distant hosts receive them later", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const { end, network } = setUp(runtime, { delayMs: [1, 1], bytesPerMs: 100 });
      const { clock } = runtime;
      const ask = async (text: string): Promise<number> => {
        const begun = clock.now();
        await end.call("Echo.Say", text);
        return clock.now() - begun;
      };
      // Both ways, and a few bytes around it.
      expect(await ask("x".repeat(10_000))).toBeCloseTo(203, -1);
      const [small, large] = await Promise.all([ask("x"), ask("x".repeat(10_000))]);
      expect(small).toBeLessThan(10);
      expect(large).toBeCloseTo(204, -1);
      network.link("a", "b").distanceMs = 70;
      expect(await ask("x")).toBeCloseTo(74, -1);
      network.link("b", "a").mostBytesPerMs = 1;
      expect(await ask("x".repeat(100))).toBeGreaterThan(170);
    }));

  test("while a program uses the CPU, its messages and timers wait", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const ticks: number[] = [];
      const run = ({ clock, serve }: Process): void => {
        serve(makeService("Echo", { Say: () => "heard" }));
        const tick = (): void => {
          ticks.push(clock.now());
          clock.setTimeout(tick, 10);
        };
        tick();
      };
      const conditions = { delayMs: [1, 1] as const };
      const cluster = startCluster(runtime, { servers: 1, conditions, run, processor: { bytesPerMs: 100 } });
      const [end] = cluster.clientEnds(0) as [ClientEnd];
      const large = end.call("Echo.Say", "x".repeat(10_000));
      await runtime.clock.sleep(2);
      expect(await end.call("Echo.Say", "x")).toBe("heard");
      expect(runtime.clock.now()).toBeGreaterThan(100);
      await large;
      await runtime.clock.sleep(50);
      const longest = Math.max(...ticks.slice(1).map((at, i) => at - (ticks[i] as number)));
      expect(longest).toBeCloseTo(101, -1);
    }));
});

describe("the link network", () => {
  test("sends a call as two messages, and copies their payloads", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const { end, log, calls } = setUp(runtime);
      const args = { list: [1] };
      const reply = end.call("Echo.Say", args);
      args.list.push(2);
      expect(await reply).toEqual({ said: { list: [1] } });
      expect(calls).toEqual([{ list: [1] }]);
      expect(log).toEqual(["delivered request", "delivered reply"]);
      expect(runtime.clock.now()).toBeGreaterThan(2);
    }));

  test("resolves to null after a delay if a message is lost, cut off or has no receiver", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const { end, log, network, calls } = setUp(runtime, { noticeMs: [70, 70] });
      network.link("a", "b").cut();
      expect(await end.call("Echo.Say", 1)).toBeNull();
      network.link("a", "b").heal();
      network.link("b", "a").cut();
      expect(await end.call("Echo.Say", 2)).toBeNull();
      network.healAll();
      network.link("a", "b").conditions = { ...network.conditions, loss: 1 };
      expect(await end.call("Echo.Say", 3)).toBeNull();
      network.link("a", "b").conditions = null;
      network.host("b").crash();
      expect(await end.call("Echo.Say", 4)).toBeNull();
      expect(log.filter((line) => line.startsWith("dropped"))).toEqual([
        "dropped request cut",
        "dropped reply cut",
        "dropped request loss",
        "dropped request down",
      ]);
      // A link that is cut one way carries the request all the same.
      expect(calls).toEqual([2]);
      expect(runtime.clock.now()).toBeGreaterThan(4 * 70);
    }));

  test.each(["is cut", "leads to a host that is down"])("fails after the link's own noticeMs if the link %s", (fault) =>
    simulate({ seed: SEED }, async (runtime) => {
      const { end, network } = setUp(runtime, { delayMs: [1, 1], noticeMs: [70, 70] });
      for (const link of [network.link("a", "b"), network.link("b", "a")]) {
        link.conditions = { ...network.conditions, noticeMs: [500, 500] };
      }
      if (fault === "is cut") {
        network.link("a", "b").cut();
      } else {
        network.host("b").crash();
      }
      expect(await end.call("Echo.Say", 1)).toBeNull();
      expect(runtime.clock.now()).toBe(501);
    }),
  );

  test("delivers a request twice, and its caller gets one reply", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const { end, log, calls } = setUp(runtime, { duplicate: 1, duplicateMs: [5, 5] });
      expect(await end.call("Echo.Say", "x")).toEqual({ said: "x" });
      await runtime.clock.sleep(50);
      expect(calls).toEqual(["x", "x"]);
      expect(log.filter((line) => line.startsWith("duplicated"))).toHaveLength(1);
      expect(log.at(-1)).toBe("dropped reply gone");
    }));

  test("fails a call whose handling host crashes; a crashed caller receives nothing", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const { end, network } = setUp(runtime);
      const waiting = end.call("Echo.Wait", {});
      await runtime.clock.sleep(10);
      network.host("b").crash();
      expect(await waiting).toBeNull();

      const { end: again, network: other, calls } = setUp(runtime);
      let heard: unknown = "nothing";
      void again.call("Echo.Say", 1).then((reply) => (heard = reply));
      other.host("a").crash();
      void again.call("Echo.Say", 2).then((reply) => (heard = reply));
      await runtime.clock.sleep(500);
      // What was in flight when its sender died arrived; what the dead say later does not.
      expect([heard, calls]).toEqual(["nothing", [1]]);
    }));

  test("handler errors and unknown names are reported to the caller", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const { end } = setUp(runtime);
      await expect(end.call("Echo.Fail", {})).rejects.toMatchObject({ code: "HANDLER_FAILED" });
      await expect(end.call("Echo.Sing", {})).rejects.toMatchObject({ code: "UNKNOWN_METHOD" });
      await expect(end.call("Echo", {})).rejects.toMatchObject({ code: "BAD_METHOD" });
    }));

  test("a paused host receives all messages when it resumes", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const { end, network, calls } = setUp(runtime);
      const held: (() => void)[] = [];
      network.host("b").gate = (arrive) => void held.push(arrive);
      const reply = end.call("Echo.Say", 1);
      await runtime.clock.sleep(100);
      expect(calls).toEqual([]);
      network.host("b").gate = null;
      for (const arrive of held) arrive();
      expect(await reply).toEqual({ said: 1 });
    }));

  test("the random outcomes on one link do not depend on another link's traffic", async () => {
    const delays = (others: number): Promise<number[]> =>
      simulate({ seed: SEED + 4 }, async (runtime) => {
        const { end, network } = setUp(runtime, { delayMs: [0, 100] });
        network.host("c").serve(new Server(makeService("Echo", { Say: () => ({}) })));
        for (let i = 0; i < others; i++) void network.host("a").end("c").call("Echo.Say", 1);
        const times: number[] = [];
        for (let i = 0; i < 5; i++) {
          const start = runtime.clock.now();
          await end.call("Echo.Say", i);
          times.push(Math.round((runtime.clock.now() - start) * 1000));
        }
        return times;
      });
    expect(await delays(7)).toEqual(await delays(0));
  });
});

describe("a machine's clock", () => {
  const at = (runtime: SimRuntime) => {
    const machine = new MachineClock(runtime.clock, (act) => act());
    return { machine, clock: machine.boot() };
  };

  test("runs at its own rate, and timers follow it", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const { machine, clock } = at(runtime);
      machine.change(2, 0);
      await clock.sleep(100);
      expect([clock.now(), runtime.clock.now()]).toEqual([100, 50]);
      const slept = clock.sleep(100);
      machine.change(0.5, 0);
      await slept;
      expect([clock.now(), runtime.clock.now()]).toEqual([200, 250]);
    }));

  test("a forward jump fires the timers that are due; a backward jump stalls the clock and never reverses it", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const { machine, clock } = at(runtime);
      const slept = clock.sleep(1000);
      machine.change(1, 5000);
      await slept;
      expect(runtime.clock.now()).toBe(0);
      const before = clock.now();
      machine.change(1, -300);
      expect(clock.now()).toBe(before);
      await runtime.clock.sleep(200);
      expect(clock.now()).toBe(before);
      await clock.sleep(10);
      expect(runtime.clock.now()).toBe(310);
      expect(clock.now()).toBe(before + 10);
    }));

  test("no timer of an ended boot fires", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const { machine, clock } = at(runtime);
      const rung: string[] = [];
      clock.setTimeout(() => void rung.push("old"), 10);
      const next = machine.boot();
      clock.setTimeout(() => void rung.push("dead"), 10);
      next.setTimeout(() => void rung.push("new"), 10);
      await runtime.clock.sleep(50);
      expect(rung).toEqual(["new"]);
    }));
});

describe("a cluster of any service", () => {
  /** Counts on its disk, one sync a count, how often it was started and asked. */
  const run = async (process: Process): Promise<void> => {
    await process.disk.makeDirectory("d");
    const stored = await process.disk.read("d/count").catch(() => new Uint8Array(1));
    const file = await process.disk.open("d/count", stored[0] === 0 ? "create" : "existing");
    await process.disk.syncDirectory("d");
    const count = async (isSynced: boolean): Promise<{ n: number }> => {
      stored[0]!++;
      await file.write(stored, 0);
      if (isSynced) await file.sync();
      return { n: stored[0]! };
    };
    await count(true);
    process.serve(makeService("Counter", { Count: ({ isSynced }: { isSynced: boolean }) => count(isSynced) }));
  };

  test("its machines keep synced data, and can be paused", () =>
    simulate({ seed: SEED + 2 }, async (runtime) => {
      const cluster = startCluster(runtime, { servers: 2, run });
      await runtime.clock.sleep(1);
      const [end] = cluster.clientEnds(0) as [ClientEnd];
      const ask = (isSynced: boolean): Promise<{ n: number } | null> => end.call("Counter.Count", { isSynced });
      expect(await ask(true)).toEqual({ n: 2 });
      expect(await ask(false)).toEqual({ n: 3 });
      const machine = cluster.machine(0);
      machine.crash(false);
      expect(await ask(true)).toBeNull();
      machine.start();
      await runtime.clock.sleep(1);
      expect(await ask(true)).toEqual({ n: 5 });
      machine.pause();
      let isAnswered = false;
      const answer = ask(true).then((reply) => ((isAnswered = true), reply));
      await runtime.clock.sleep(1000);
      expect(isAnswered).toBe(false);
      machine.resume();
      expect(await answer).toEqual({ n: 6 });
    }));
});
