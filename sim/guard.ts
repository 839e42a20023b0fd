// The guard replaces Node's clocks, timers and randomness with stubs while a simulation's code runs (globals/stubs.ts).
// In strict mode a stub throws. With virtual globals it serves the call from the calling machine, which the run's
// `Scopes` keep track of. The guard also diverts unhandled errors from the process to the run.
//
// The scheduler calls `installGuard` and `uninstallGuard` around each batch of events. No foreign code runs during a
// batch, so other simulations, the test runner and the rest of the process are unaffected. The functions in the second
// half of this file make changes that are permanent.

import { syncBuiltinESMExports } from "node:module";

import { isFakeDate, simulatorFence } from "../runtime/index.js";
import { framesBelow } from "./globals/callers.js";
import { CLOCK_PATCHES } from "./globals/clocks.js";
import { claimFence, installFence } from "./globals/fence.js";
import { Patch } from "./globals/patch.js";
import { installVirtualProcess } from "./globals/process.js";
import { REAL_STORE, refusalOf } from "./globals/real-io.js";
import { getRunning, setRunning, type GuardedRun } from "./globals/running.js";
import { enteredScopes, type Scopes } from "./globals/scope.js";
import { forwarderPatches, StrictDate, stubPatch, VirtualDate, virtualDatePatches } from "./globals/stubs.js";
import { GLOBAL_FUNCTIONS, VIRTUAL_TIME_ORIGIN } from "./globals/table.js";
import { emitPatch, removeLeftOverEmitStub } from "./globals/unhandled-errors.js";

export { intercept } from "./globals/fence.js";
export { HARMLESS_SIGNALS } from "./globals/process.js";
export { runningScopes, type GuardedRun } from "./globals/running.js";

/** The stubs that every run needs. */
const PATCHES = [
  ...GLOBAL_FUNCTIONS.filter(({ instead }) => instead !== null).map(stubPatch),
  new Patch(globalThis, "Date", StrictDate),
  emitPatch,
];

/** Virtual globals also replace the functions that strict mode allows, for which it has no advice (`instead`). */
const VIRTUAL_PATCHES = [
  ...GLOBAL_FUNCTIONS.filter(({ instead }) => instead === null).map(stubPatch),
  ...virtualDatePatches(),
  ...CLOCK_PATCHES,
  new Patch(performance, "timeOrigin", VIRTUAL_TIME_ORIGIN),
];

/** The patches that `uninstallGuard` removes at the end of this batch. Those that `keepGuard` keeps are not listed. */
let batchPatches: Patch[] = [];
/**
 * Whether `PATCHES` stay installed between batches. `keepGuard` sets "from the next run", and the next `installGuard`
 * then installs them for good and sets "yes".
 */
let keepsStubs: "no" | "from the next run" | "yes" = "no";

/** Hands the globals and all unhandled errors to `run`, until `uninstallGuard` is called. */
export function installGuard(run: GuardedRun): void {
  setRunning(run);
  if (keepsStubs === "from the next run") {
    install(PATCHES);
    keepsStubs = "yes";
  }

  batchPatches = keepsStubs === "yes" ? [] : [...PATCHES];
  if (run.scopes !== null) {
    claimFence(scopesOfCaller);
    batchPatches.push(...VIRTUAL_PATCHES);
  }
  install(batchPatches);
}

function install(patches: readonly Patch[]): void {
  for (const patch of patches) patch.install();
  // `import { randomUUID } from "node:crypto"` sees the change as well.
  if (patches.length > 0) syncBuiltinESMExports();
}

export function uninstallGuard(): void {
  setRunning(null);
  for (const patch of batchPatches.toReversed()) patch.uninstall();
  if (batchPatches.length > 0) syncBuiltinESMExports();
  batchPatches = [];
}

/**
 * Returns the scopes of the run that the calling code belongs to, or null unless that run has virtual globals. This
 * also finds the run if its code executes between batches or after the run's end.
 */
function scopesOfCaller(): Scopes | null {
  const running = getRunning();
  return running === null ? enteredScopes() : running.scopes;
}

/** Returns the file of each of the innermost frames of the stack. For evaluated code, that is its `sourceURL`. */
export function callingFiles(depth: number): string[] {
  return framesBelow(callingFiles, depth).map((frame) => frame.getScriptNameOrSourceURL() ?? "");
}

// ---- permanent changes -----------------------------------------------------------------------------------------------

/**
 * Leaves the stubs for the nondeterministic globals installed for the rest of this thread; outside a simulation they
 * call the originals. Use it in a thread that only runs simulations: installing the stubs for each batch costs as much
 * as 100 events.
 */
export function keepGuard(): void {
  if (keepsStubs === "no") keepsStubs = "from the next run";
}

/**
 * Keeps simulated code from real I/O (globals/fence.ts), and from the real process (globals/process.ts). The wrappers
 * that do this are permanent, and leave all other code alone.
 */
export function fenceOffRealWorld(): void {
  installFence(scopesOfCaller);

  // If `installVirtualProcess` wrapped a left-over stub of `process.emit`, the two would call each other in a loop.
  const shouldHaveStubs = getRunning() !== null || keepsStubs === "yes";
  if (!shouldHaveStubs) removeLeftOverEmitStub();
  installVirtualProcess(scopesOfCaller);

  // The production runtime calls this hook to find out whether simulated code is using it.
  simulatorFence.refusal = refuseRealStore;
}

/** Returns the error for simulated code that starts a node or client on the real runtime. Other code gets undefined. */
function refuseRealStore(): Error | undefined {
  const scopes = scopesOfCaller();
  return scopes === null ? undefined : refusalOf(scopes, REAL_STORE, refuseRealStore);
}

/**
 * Wraps the globals permanently, so that a library that saves one from now on follows virtual globals too. At all other
 * times, also in a strict simulation, a wrapper behaves as the function that it wraps.
 */
export function installStubsEarly(): void {
  install(forwarderPatches());
  if (!isFakeDate(Date)) keepVirtualDate();
  fenceOffRealWorld();
}

/** Makes `VirtualDate` the global `Date` permanently. */
function keepVirtualDate(): void {
  const original = Date;
  if (original === VirtualDate) return;
  install(virtualDatePatches());

  // After `setSystemTime`, vitest restores the original Date, which it saved at its own start. So the global gets a
  // setter that stores `VirtualDate` in place of the original. Other test runners cannot cope with a setter here.
  if (!("__vitest_worker__" in globalThis)) return;
  let currentDate = VirtualDate;
  const set = (date: DateConstructor): void => {
    currentDate = date === original ? VirtualDate : date;
  };
  Object.defineProperty(globalThis, "Date", { get: () => currentDate, set, configurable: true });
}
