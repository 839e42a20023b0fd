// What the benchmarks `capacity` and `many-keys` need of kvraft, etcd and Redis.

import type { Pause } from "../probe.js";

/** A system has started once it answers a read of this key, which need not exist. */
export const READY_KEY = "ready";

export interface Contents {
  readonly keys: number;
  /** The size as a fraction of the store's limit. */
  readonly fullness?: number;
}

/** Whether kvraft writes a snapshot at full speed, or throttles it as usual. */
export type Pace = "hurry" | "throttle";

/** One server process and its client. `Puts` describes a load. */
export interface System<Puts> extends AsyncDisposable {
  /** Resolves to the process id once the server has answered a read. */
  start(): Promise<number>;
  kill(): Promise<unknown>;
  /** Resolves to the duration of the slowest call in milliseconds. */
  put(puts: Puts): Promise<number>;
  /** Resolves once a snapshot has all earlier puts. etcd needs none, because its state is a file. */
  snapshot?(pace: Pace): Promise<unknown>;
  /** Waits until the server has finished its background work. */
  rest(pace?: Pace): Promise<void>;
  contents(): Promise<Contents>;
  /** Resolves to the longest pause since the last call. Only a Node process can report it. */
  takePause?(): Promise<Pause>;
  /** Reads a backup, and resolves to its size in bytes. */
  backup?(): Promise<number>;
}
