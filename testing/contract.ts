// The public types of `kvraft/testing`: the simulated cluster that a test receives, and its machines. A program is
// application code on a simulated machine. `spawn` starts one from a function, and `run` from an entry file, which
// makes it a service. store-cluster.ts has the implementation.

import type { Clerk } from "../kvraft/internal.js";
import type { CallOptions, Clock, Random } from "../runtime/index.js";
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

/** The options of `SimulatedCluster.run`. */
export interface RunOptions {
  /** The machine's host name, by which the other programs and the test reach it. Default: "service" and a number. */
  readonly name?: string | undefined;
  /** All of the program's environment variables. It inherits none from the test. */
  readonly env?: Readonly<Record<string, string | undefined>> | undefined;
  /** The arguments that follow the file in `process.argv`. */
  readonly args?: readonly string[] | undefined;
  /**
   * Replaces modules, by package name, built-in name or path. An object is the module's exports, and outlives the
   * program's crashes. A path or URL names a file that each boot loads instead.
   * @example
   * cluster.run("./server.js", { modules: { "./mailer.js": "./test/fake-mailer.js" } });
   */
  readonly modules?: Readonly<Record<string, object | string>> | undefined;
  /**
   * Whether `chaos` may crash the machine. Pass false for a fake server that keeps its data in memory. It is still
   * paused and cut off. Default: true.
   */
  readonly crashes?: boolean | undefined;
  /**
   * Whether the service starts again 100 ms after an exit or a fatal signal, as under a supervisor. After `crash()` it
   * stays down. Default: false, and an exit with an error code causes a warning.
   */
  readonly restart?: boolean | undefined;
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

/** The machine of a service that `run` has started. */
export interface SimulatedService extends SimulatedMachine {
  /**
   * The code with which the program has exited. It is null while the program runs, and after a crash or a fatal signal.
   */
  readonly exitCode: number | null;
  /** The signal that has ended the program, or null. A crash counts as SIGKILL. */
  readonly signalCode: string | null;
  /** What all boots have written to stdout and stderr: at least the last million characters. */
  readonly output: string;
  /** Delivers a signal to the program's listeners, or ends the program if it has none. The default is SIGTERM. */
  kill(signal?: string | number): void;
  /** Waits for the end of the present boot, and resolves to `exitCode`. @throws TimeoutError, AbortError */
  exited(options?: CallOptions): Promise<number | null>;
  /**
   * Waits until the program listens on a port.
   * @throws KvraftError (PROCESS_EXITED) if it exits for good; TimeoutError, AbortError
   */
  listening(options?: CallOptions): Promise<void>;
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
  /**
   * Runs a program on a machine of its own, with a new Clerk at each start. If it throws, or exits with a code other
   * than 0, the seed fails.
   */
  spawn<T>(program: (clerk: Clerk) => T, options?: SpawnOptions): SimulatedProgram<Awaited<T>>;
  /**
   * Starts a machine that runs a Node program from its entry file: an ES module, CommonJS or TypeScript. Each start
   * evaluates all its modules anew. From this call on, `fetch`, `node:http` and `node:net` reach the machines by name,
   * also in the test's body. An uncaught error fails the seed, and an exit does not.
   *
   * @example
   * const web = cluster.run("./server.js", { name: "web", env: { PORT: "3000" } });
   * await web.listening();
   * const reply = await fetch("http://web:3000/health");
   */
  run(file: string | URL, options?: RunOptions): SimulatedService;
  /** Returns a server's machine. */
  machine(server: number): SimulatedMachine;
  /** Waits until a leader is running and reaches a majority, and returns its number. */
  leader(): Promise<number>;
  /**
   * Cuts each side off from all the rest, and returns a function that heals this partition. The servers and programs
   * that no side names stay connected to each other.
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
