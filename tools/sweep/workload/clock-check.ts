// Checks the deadlines of TTLs under wrong wall clocks, in a simulated store whose other faults have ended. If a key
// was written under right clocks, and an outage or a suspend ends under right clocks, the first read must show the
// key's true remaining time, whatever the clocks showed in between. Only a majority of clocks that were ahead may have
// shortened it.

import type { Clerk } from "../../../kvraft/internal.js";
import type { Clock } from "../../../runtime/index.js";
import { setClocks, suspend, type ClockedMachine } from "../cluster/clock-faults.js";
import { describeClockCheck, type ClockCheck } from "../plan/clocks.js";

const LONG_TTL_MS = 600_000;
/** Downtime is counted short by the round trips of two polls of the wall clocks, and by the precision of a deadline. */
const SLACK_MS = 700;
/** The clocks are read in whole milliseconds. */
export const ROUNDING_MS = 5;
/** A write makes the leader poll the wall clocks if its last poll is this old. The poll finishes within `POLL_MS`. */
const POLL_AGE_MS = 1100;
const POLL_MS = 500;

/** A healed store. */
export interface CheckedStore {
  readonly clock: Clock;
  readonly machines: readonly ClockedMachine[];
  /** A machine that is not the only voter of its cluster. If there is none, all clocks are wrong instead of one. */
  readonly minority: ClockedMachine | undefined;
  /** One folder for each shard. */
  readonly folders: readonly string[];
  call<T>(name: string, act: (clerk: Clerk) => Promise<T>): Promise<T>;
  fail(message: string): void;
}

/** A write of one key in each folder. */
interface Written {
  readonly name: string;
  readonly ttlMs: number;
  readonly calledAtMs: number;
  readonly doneAtMs: number;
}

export async function checkClocks(store: CheckedStore, check: ClockCheck): Promise<void> {
  const { clock, folders, machines, minority } = store;
  const isMinority = !check.hitsAll && minority !== undefined;
  const writeBoth = (): Promise<Written[]> =>
    Promise.all([write(store, "long", LONG_TTL_MS), write(store, "short", Math.max(1, check.gapMs - SLACK_MS))]);
  // The leader's last poll may be from a time when a clock was wrong.
  await clock.sleep(POLL_AGE_MS);
  await write(store, "unchecked", LONG_TTL_MS);
  await clock.sleep(POLL_MS);

  let written = await writeBoth();
  const correct = setClocks(isMinority ? [minority] : machines, check.errorMs);
  // Crashes the machines and restarts them at once, so that they start under the wrong clocks.
  if (check.isAtStart) stop(machines)();
  await write(store, "unchecked", LONG_TTL_MS);
  correct();
  if (check.errorMs > 0 && !isMinority) written = await writeBoth();

  const endGap = check.gap === "suspend" ? suspend(machines) : stop(machines);
  await clock.sleep(check.gapMs);
  endGap();
  await Promise.all(folders.map((folder) => judge(store, folder, written, check)));
  await store.call("delete", (clerk) => Promise.all(folders.map((folder) => clerk.deleteRange(`${folder}/`))));
}

/** Crashes the running machines, and returns a function that starts them again. */
function stop(machines: readonly ClockedMachine[]): () => void {
  const running = machines.filter(({ isOn }) => isOn);
  for (const machine of running) machine.crash(false);
  return () => running.forEach((machine) => machine.start());
}

async function write(store: CheckedStore, name: string, ttlMs: number): Promise<Written> {
  const { clock, folders } = store;
  const calledAtMs = clock.now();
  await store.call("put", (clerk) =>
    Promise.all(folders.map((folder) => clerk.put(`${folder}/${name}`, "", { ttlMs }))),
  );
  return { name, ttlMs, calledAtMs, doneAtMs: clock.now() };
}

async function judge(store: CheckedStore, folder: string, written: Written[], check: ClockCheck): Promise<void> {
  const askedAtMs = store.clock.now();
  const { entries } = await store.call("list", (clerk) => clerk.list(`${folder}/`, { withTtl: true }));
  for (const { name, ttlMs, calledAtMs, doneAtMs } of written) {
    const key = `${folder}/${name}`;
    const leftMs = entries.find((entry) => entry.key === key)?.remainingMs;
    const atLeastMs = Math.floor(calledAtMs + ttlMs - store.clock.now() - ROUNDING_MS);
    const atMostMs = Math.floor(doneAtMs + ttlMs - askedAtMs + SLACK_MS);
    const isRight = leftMs === undefined ? atLeastMs <= 0 : atMostMs > 0 && leftMs >= atLeastMs && leftMs <= atMostMs;
    if (isRight) continue;
    const found = leftMs === undefined ? "is gone" : `has ${leftMs} ms left`;
    const expected = atMostMs > 0 ? `${atLeastMs} to ${atMostMs} ms` : "it to be gone";
    store.fail(`after ${describeClockCheck(check)}, ${key} ${found}; expected ${expected}`);
  }
}
