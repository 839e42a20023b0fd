// The simulator's own errors (nondeterminism, deadlock and timeout), and helpers that add details to a run's error.

import { KvraftError } from "../runtime/index.js";

/** Thrown when code in a simulation uses the real clock, timers or randomness. Code `NOT_DETERMINISTIC`. */
export class SimulationGuardError extends KvraftError {
  static override kvraftName = "SimulationGuardError";

  constructor(name: string, instead: string) {
    super("NOT_DETERMINISTIC", `${name} inside a simulation would make its run unrepeatable; use ${instead} instead`);
  }
}

/**
 * Thrown when `main` is waiting and no timer is left to wake it. Code `SIMULATION_DEADLOCK`; the message lists the
 * waiters.
 */
export class SimulationDeadlock extends KvraftError {
  static override kvraftName = "SimulationDeadlock";

  constructor(virtualMs: number, waiting: readonly string[]) {
    super(
      "SIMULATION_DEADLOCK",
      `at ${Math.round(virtualMs)} ms main still waits, but no timer is left that could ever wake it (a simulation cannot wait ` +
        `for real timers or real input and output)${listUnder("; waiting:", waiting)}`,
    );
  }
}

/**
 * Thrown when virtual time passes `limitMs` before `main` settles. Code `SIMULATION_TIMEOUT`; the message lists the
 * waiters.
 */
export class SimulationTimeout extends KvraftError {
  static override kvraftName = "SimulationTimeout";

  constructor(limitMs: number, waiting: readonly string[], refusals: readonly string[] = []) {
    super(
      "SIMULATION_TIMEOUT",
      `main had not settled after ${limitMs} ms of virtual time${listUnder("; waiting:", waiting)}` +
        listRefusals(refusals),
    );
  }
}

const MAX_LISTED = 20;

/** Returns a heading with a list, or nothing if the list is empty. */
export function listUnder(heading: string, lines: readonly string[]): string {
  if (lines.length === 0) return "";
  const listed = lines.slice(0, MAX_LISTED).map((line) => `\n  - ${line}`);
  const rest = lines.length > MAX_LISTED ? `\n  - and ${lines.length - MAX_LISTED} more` : "";
  return `${heading}${listed.join("")}${rest}`;
}

export function listRefusals(refusals: readonly string[]): string {
  return listUnder("\nThe network's last refusals:", refusals);
}

/** The simulator's own errors name the seed in their message. */
const OWN_CODES: ReadonlySet<unknown> = new Set(["NOT_DETERMINISTIC", "SIMULATION_DEADLOCK", "SIMULATION_TIMEOUT"]);
const SEED_LINE = /\n {4}in the simulation with seed -?\d+$/;

/**
 * Adds the seed to a run's error, as a property and as the last line of the stack. A program's own error keeps its
 * message and its enumerable properties, which tests may compare. Returns false if the thrown value cannot carry the
 * seed.
 */
export function nameSeed(thrown: unknown, seed: number): boolean {
  if (typeof thrown !== "object" || thrown === null || !Object.isExtensible(thrown)) return false;
  const { stack } = thrown as Error;
  if (typeof stack === "string") {
    Reflect.set(thrown, "stack", `${stack.replace(SEED_LINE, "")}\n    in the simulation with seed ${seed}`);
  }
  if (thrown instanceof KvraftError && OWN_CODES.has(thrown.code) && !("seed" in thrown)) {
    thrown.message += `${thrown.message.includes("\n") ? "\n" : " "}(seed ${seed})`;
  }
  const hasOwnSeed = Object.keys(thrown).includes("seed");
  return hasOwnSeed || Reflect.defineProperty(thrown, "seed", { value: seed, configurable: true, writable: true });
}
