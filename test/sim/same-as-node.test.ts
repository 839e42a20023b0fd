// Small programs must give the same result on this Node and under virtual globals. CI runs this on the oldest and the
// newest Node.
import crypto from "node:crypto";
import { promisify } from "node:util";
import timers from "node:timers/promises";

import { expect, test, vi } from "vitest";

import { installStubsEarly, simulate } from "../../sim/internal.js";
import { SEED } from "../harness/runner/depth.js";

installStubsEarly();

const loadedAtMs = performance.now();
const copiers = new Map([[Date, "date"]]);
class Stamp extends Date {}

const isNow = (ms: number): boolean => Math.abs(ms - Date.now()) < 60_000;
const sleep = (ms: number): Promise<void> => timers.setTimeout(ms);
const Temporal = Reflect.get(globalThis, "Temporal");

async function fires(start: (fire: () => void) => unknown): Promise<boolean> {
  let hasFired = false;
  start(() => (hasFired = true));
  await sleep(2);
  await timers.setImmediate();
  return hasFired;
}

const PROGRAMS: Record<string, () => unknown> = {
  "a sleep with a text for its delay": () => timers.setTimeout("1" as never, "done"),
  "a sleep without a delay": () => timers.setTimeout(),
  "a sleep that is aborted already": () => timers.setTimeout(1, 0, { signal: AbortSignal.abort() }),
  "a timer without a function": () => Reflect.apply(setTimeout, undefined, [5]),
  "a timeout of a fraction": () => AbortSignal.timeout(1.5),
  "clearTimeout of a timeout": () => fires((fire) => clearTimeout(setTimeout(fire))),
  "clearTimeout of an interval": () => fires((fire) => clearTimeout(setInterval(fire))),
  "clearTimeout of an immediate": () => fires((fire) => clearTimeout(setImmediate(fire) as never)),
  "_destroyed of a timer": async () => {
    const fired = setTimeout(() => {});
    const cleared = setTimeout(() => {});
    const states = () => [fired, cleared].map((timer) => Reflect.get(timer, "_destroyed"));
    const before = states();
    clearTimeout(cleared);
    await sleep(2);
    return [before, states()];
  },
  "the order of ticks, promises and immediates": async () => {
    const order: string[] = [];
    await timers.setImmediate();
    setImmediate(() => order.push("immediate"));
    process.nextTick(() => order.push("tick"));
    queueMicrotask(() => order.push("microtask"));
    await timers.setImmediate();
    return order;
  },
  "an interval's ticks that wait at an abort": async () => {
    const stop = new AbortController();
    const ticks = timers.setInterval(1, "tick", { signal: stop.signal })[Symbol.asyncIterator]();
    await ticks.next();
    for (let i = 0; i < 3; i++) await sleep(2);
    stop.abort();
    return ticks.next();
  },

  "randomInt beyond 2^48": () => crypto.randomInt(2 ** 50),
  "randomInt of an empty range": () => crypto.randomInt(3, 3),
  "randomInt of one number": async () => [
    crypto.randomInt(1),
    await promisify<number, number, number>(crypto.randomInt)(3, 4),
  ],
  "randomBytes of a text": () => crypto.randomBytes("8" as never),
  "randomFillSync beyond its buffer": () => crypto.randomFillSync(new Uint8Array(4), 2, 3),
  "randomFillSync of a part": () => crypto.randomFillSync(new Uint16Array(4), 1, 2).filter((_, i) => i % 3 === 0),
  "getRandomValues beyond 64 KiB": () => crypto.getRandomValues(new Uint8Array(70_000)),
  "getRandomValues of floats": () => crypto.getRandomValues(new Float32Array(1) as never),

  "a date, by its constructor": () => [copiers.get(new Date().constructor as never), new Date().constructor === Date],
  "a subclass of Date": () => [isNow(+new Stamp()), new Stamp() instanceof Stamp, new Stamp(5).getTime()],
  "performance.now since the module was loaded": () => performance.now() >= loadedAtMs,
  "performance.timeOrigin": () => isNow(performance.timeOrigin + performance.now()),
  "the time of an event": () => Math.abs(new Event("a").timeStamp - performance.now()) < 60_000,
  "Intl without a date": () => {
    const format = new Intl.DateTimeFormat("en", { year: "numeric" });
    return [format.format(), format.formatToParts()[0]!.value].map((year) => +year - new Date().getFullYear());
  },
  "Temporal.Now": () => [
    isNow(Temporal.Now.instant().epochMilliseconds),
    isNow(Temporal.Now.zonedDateTimeISO("Asia/Tokyo").epochMilliseconds),
    Temporal.Now.plainDateISO().year - new Date().getFullYear(),
  ],
};

async function outcomeOf(program: () => unknown): Promise<unknown> {
  try {
    return { returns: await program() };
  } catch (error) {
    const { name, code } = error as NodeJS.ErrnoException;
    return { throws: name, code };
  }
}

test.each(Object.entries(PROGRAMS))("%s", async (_, program) => {
  const simulated = await simulate({ seed: SEED, globals: "virtual" }, () => outcomeOf(program));
  expect(simulated).toEqual(await outcomeOf(program));
});

test("there is still one Date after vitest has set the time", () => {
  vi.setSystemTime(0);
  vi.useRealTimers();
  expect([new Date().constructor === Date, copiers.has(Date)]).toEqual([true, true]);
});
