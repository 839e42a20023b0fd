import type { Clerk } from "../kvraft/internal.js";
import type { Clock, Random } from "../runtime/index.js";
import type { MachineClock } from "../sim/internal.js";

/** A kind of fault that `chaos` injects. The kinds that end in "App" hit programs, and the others hit servers. */
export type FaultKind = "partition" | "loss" | "crash" | "pause" | "isolateApp" | "crashApp" | "pauseApp";

/** The options of `SimulatedCluster.chaos`. */
export interface ChaosOptions {
  /** The kinds of faults to inject. Default: all. */
  readonly faults?: readonly FaultKind[] | undefined;
}

/** The options of `SimulatedCluster.spawn`. */
export interface SpawnOptions {
  /** The program's name in a failure and on its page. Default: "program" and a number. */
  readonly name?: string | undefined;
}

/** The machine of a server or of a program. */
export interface SimulatedMachine {
  readonly name: string;
  /** False between a crash and the next start. */
  readonly isOn: boolean;
  readonly isPaused: boolean;
  /** The machine's clock. `clock.change(rate, jumpMs)` makes it drift or jump. */
  readonly clock: Pick<MachineClock, "now" | "rate" | "change">;
  /** Holds back the machine's timers and incoming messages, until each `pause` has been matched by a `resume`. */
  pause(): void;
  resume(): void;
  /** Kills the process: its timers never fire, and its calls never return. A server keeps its data. */
  crash(): void;
  /** Starts the process anew after a crash. Does nothing if it is running. */
  start(): void;
}

/** The machine of a program that `spawn` has started. */
export interface SimulatedProgram<T = unknown> extends SimulatedMachine {
  /** Resolves to the program's result when it returns for the first time, or to undefined if it exits with 0 before. */
  readonly result: Promise<T>;
}

/** One side of a partition: server numbers, programs and Clerks. */
export type PartitionSide = readonly (number | SimulatedMachine | Clerk)[];

/** The cluster that `simulateStore` passes to a test. */
export interface SimulatedCluster {
  /** The seed of this run. */
  readonly seed: number;
  /** The servers' numbers, from 0 on. */
  readonly servers: readonly number[];
  /** The simulation's clock, which no fault affects. */
  readonly clock: Clock;
  /** The simulation's seeded random source. */
  readonly random: Random;
  /** Returns a new Clerk for the test itself. It reaches every running server, unless a partition names it. */
  clerk(): Clerk;
  /** Runs a program on a machine of its own, with a new Clerk at each start. If it throws, or exits with a code other than 0, the seed fails. */
  spawn<T>(program: (clerk: Clerk) => T, options?: SpawnOptions): SimulatedProgram<Awaited<T>>;
  /** Returns a server's machine. */
  machine(server: number): SimulatedMachine;
  /** Waits until a leader is running and reaches a majority, and returns its number. */
  leader(): Promise<number>;
  /**
   * Cuts each side off from all the rest, and returns a function that heals this partition. The servers and programs that no side
   * names stay connected to each other.
   *
   * @example
   * const heal = cluster.partition([await cluster.leader(), worker]);
   */
  partition(side: PartitionSide, ...sides: PartitionSide[]): () => void;
  /** Heals all links. */
  heal(): void;
  /** Injects random faults for `ms` virtual milliseconds, and undoes them all before it resolves. */
  chaos(ms: number, options?: ChaosOptions): Promise<void>;
}
