import { generateShow, PASSING_FAULTS, type FaultKind, type Plan } from "../sweep/index.js";
import type { DemoOptions } from "./options.js";

/** The faults that every default run shows. If a seed lacks one, it replaces the first fault of a related kind. */
const ESSENTIALS: readonly { readonly kind: FaultKind; readonly related: readonly FaultKind[] }[] = [
  { kind: "partition", related: ["isolateLeader", "cut", "flap"] },
  { kind: "crash", related: ["crashLeader", "pauseLeader", "pause", "hook"] },
];

/** Returns the plan of a run without a script: random faults under a steady load. */
export function planOf({ seed, servers, clients, seconds, faults: kinds }: DemoOptions): Plan {
  const show = { seed, servers, clients, chaosMs: seconds * 1000 };
  const plan = generateShow({ ...show, faults: kinds });
  if (kinds.length < PASSING_FAULTS.length) return plan;
  const faults = [...plan.faults];
  for (const { kind, related } of ESSENTIALS) {
    const replaced = faults.find((fault) => related.includes(fault.kind));
    if (replaced === undefined || faults.some((fault) => fault.kind === kind)) continue;
    const [essential = replaced] = generateShow({ ...show, clients: 0, faults: [kind] }).faults;
    faults[faults.indexOf(replaced)] = { ...essential, atMs: replaced.atMs, forMs: replaced.forMs };
  }
  return { ...plan, faults };
}
