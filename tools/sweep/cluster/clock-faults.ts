// Injects clock faults into the machines of a simulated run: it suspends them, or sets their wall clocks wrong.
// plan/clocks.ts generates the schedule.

import type { Clock } from "../../../runtime/index.js";
import type { Machine } from "../../../sim/internal.js";
import { describeClockFault, type ClockPlan } from "../plan/clocks.js";

/** A machine whose wall clock can be set. */
export type ClockedMachine = Machine & { readonly wallClock: { errorMs: number } };

/** Schedules the faults of a clock plan from now on. Each ends by itself. */
export function scheduleClockFaults(
  { faults, machine }: ClockPlan,
  clock: Clock,
  machines: readonly ClockedMachine[],
  note?: (text: string) => void,
): void {
  for (const fault of faults) {
    const hit = machines.filter((_, i) => fault.hitsAll || i === machine % machines.length);
    clock.setTimeout(() => {
      note?.(`${describeClockFault(fault)} for ${fault.forMs} ms (${hit.map(({ host }) => host.name).join(", ")})`);
      clock.setTimeout(fault.errorMs === undefined ? suspend(hit) : setClocks(hit, fault.errorMs), fault.forMs);
    }, fault.atMs);
  }
}

/** Suspends the running machines, and returns a function that resumes those that have not crashed since. */
export function suspend(machines: readonly Machine[]): () => void {
  const running = machines.filter(({ isOn }) => isOn).map((machine) => ({ machine, boot: machine.boot }));
  for (const { machine } of running) machine.suspend();
  return () => {
    for (const { machine, boot } of running) if (machine.boot === boot) machine.resume();
  };
}

/** Sets wall clocks ahead, or back if `errorMs` is negative, and returns a function that corrects them. */
export function setClocks(machines: readonly ClockedMachine[], errorMs: number): () => void {
  for (const { wallClock } of machines) wallClock.errorMs += errorMs;
  return () => {
    for (const { wallClock } of machines) wallClock.errorMs -= errorMs;
  };
}
