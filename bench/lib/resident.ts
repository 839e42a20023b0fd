// The resident memory of a process, from /proc. Each figure is in bytes, and NaN on a system without /proc.

import { readFileSync, writeFileSync } from "node:fs";

function statusOf(pid: number, field: string): number {
  try {
    return Number(new RegExp(`${field}:\\s*(\\d+)`).exec(readFileSync(`/proc/${pid}/status`, "latin1"))?.[1]) * 1024;
  } catch {
    return NaN;
  }
}

export const residentOf = (pid: number): number => statusOf(pid, "VmRSS");

/** Returns the peak since the process began, or since the last call. */
export function takePeakOf(pid: number): number {
  const peak = statusOf(pid, "VmHWM");
  // Writing 5 resets the peak.
  if (!Number.isNaN(peak)) writeFileSync(`/proc/${pid}/clear_refs`, "5");
  return peak;
}
