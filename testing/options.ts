// The options of `simulateStore`: their validation, their defaults, and the environment variables that replay a run.

import type { MakeLog } from "../kvraft/internal.js";
import { makePaxos } from "../paxos/internal.js";
import { makeRaft } from "../raft/internal.js";
import {
  checkIsOptions,
  integer,
  InvalidArgumentError,
  nonEmpty,
  oneOf,
  positive,
  shellVariables,
} from "../runtime/index.js";
import { boolean, mustBe, readText, optionalFields } from "../runtime/index.js";
import { checkConditions, quietConditions, type LinkConditions } from "../sim/internal.js";

/** The options of `simulateStore`. */
export interface SimulateStoreOptions {
  /** Runs the seeds from 1 to this number. Default: 1. */
  readonly seeds?: number | undefined;
  /** Runs only this seed. The environment variable `KVRAFT_SEED` overrides both `seed` and `seeds`. */
  readonly seed?: number | undefined;
  /** The number of servers. Default: 3. */
  readonly servers?: number | undefined;
  /** The consensus algorithm: its name, or a function such as `makeRaft`. Default: "raft". */
  readonly engine?: "raft" | "paxos" | MakeLog | undefined;
  /** The latency, loss and other conditions of all links. Default: 1 to 2 ms of latency, and no loss. */
  readonly conditions?: Partial<LinkConditions> | undefined;
  /** A seed fails if it has not ended by this virtual time, in ms. Default: ten minutes. */
  readonly limitMs?: number | undefined;
  /** Whether a failing seed runs again with fewer faults, to find those that matter. Default: true. */
  readonly shrink?: boolean | undefined;
  /** The directory for the page of a failure. Default: "kvraft-failures". */
  readonly pageDir?: string | undefined;
  /** Ends the call with an AbortError. Pass the test's signal, so that a test that times out stops simulating. */
  readonly signal?: AbortSignal | undefined;
}

/** The options with their defaults, and with the environment's overrides. */
export interface Settings {
  readonly firstSeed: number;
  readonly seeds: number;
  /** In a replay, the numbers of the only faults that `chaos` injects. */
  readonly onlyFaults: readonly number[] | undefined;
  readonly servers: number;
  readonly engine: MakeLog;
  readonly conditions: Partial<LinkConditions>;
  readonly limitMs: number;
  readonly shrink: boolean;
  readonly pageDir: string;
  readonly signal: AbortSignal | undefined;
}

const DEFAULT_LIMIT_MS = 600_000;
const MAX_SERVERS = 31;
const ENGINES = { raft: makeRaft, paxos: makePaxos };

const checkSeed = integer(Number.MIN_SAFE_INTEGER);

function checkEngine(value: unknown, field: string): MakeLog {
  return typeof value === "function" ? (value as MakeLog) : ENGINES[oneOf(["raft", "paxos"])(value, field)];
}

function checkSignal(value: unknown, field: string): AbortSignal {
  if (typeof (value as AbortSignal | null)?.addEventListener === "function") return value as AbortSignal;
  throw mustBe(field, "an AbortSignal", value);
}

/** The options that `simulateStore` shares with `checkStateMachine`. */
export const SEED_CHECKS = { seed: checkSeed, seeds: integer(1), signal: checkSignal };

const CHECKS = {
  ...SEED_CHECKS,
  servers: integer(1, MAX_SERVERS),
  engine: checkEngine,
  conditions: checkConditions,
  limitMs: positive(Infinity),
  shrink: boolean,
  pageDir: nonEmpty,
};

type Environment = Readonly<Record<string, string | undefined>>;

/** Returns the seeds that `call` must run. `KVRAFT_SEED` overrides its options. @throws InvalidArgumentError */
export function seedRangeOf(
  call: string,
  given: Pick<SimulateStoreOptions, "seed" | "seeds">,
  env: Environment,
  defaultSeeds: number,
): Pick<Settings, "firstSeed" | "seeds"> {
  if (given.seed !== undefined && given.seeds !== undefined) {
    throw new InvalidArgumentError(`${call} takes either seed or seeds; remove one of them`, "seed");
  }
  const { KVRAFT_SEED: seedText } = env;
  const seed = seedText ? readText(checkSeed, seedText, "KVRAFT_SEED") : given.seed;
  return { firstSeed: seed ?? 1, seeds: seed === undefined ? (given.seeds ?? defaultSeeds) : 1 };
}

/** Names that belong in `conditions`, and the labs' words for a network that loses messages or does not. */
const NETWORK_NAMES = [...Object.keys(quietConditions), "bytesPerMs", "unreliable", "reliable"];

/** Points to `conditions` if an option tries to describe the network. @throws InvalidArgumentError */
function refuseNetworkNames(options: SimulateStoreOptions | undefined): void {
  const name = Object.keys(options ?? {}).find((each) => NETWORK_NAMES.includes(each));
  if (name === undefined) return;
  throw new InvalidArgumentError(
    `unknown setting ${name}; describe the network in conditions, such as conditions: { loss: 0.1 }. ` +
      "See docs/use/simulated-cluster.md#lose-messages",
    name,
  );
}

/** @throws InvalidArgumentError */
export function settingsOf(options: SimulateStoreOptions, env: Environment): Settings {
  checkIsOptions("simulateStore", options, Object.keys(CHECKS));
  refuseNetworkNames(options);
  const given = optionalFields(CHECKS)(options, "");
  const seedRange = seedRangeOf("simulateStore", given, env, 1);
  const { KVRAFT_SEED: seedText, KVRAFT_FAULTS: faultsText } = env;
  if (faultsText && !seedText) {
    throw new InvalidArgumentError("KVRAFT_FAULTS selects among the faults of one seed; set KVRAFT_SEED too");
  }
  return {
    ...seedRange,
    onlyFaults: faultsText ? parseFaults(faultsText) : undefined,
    servers: given.servers ?? 3,
    engine: given.engine ?? makeRaft,
    conditions: given.conditions ?? {},
    limitMs: given.limitMs ?? DEFAULT_LIMIT_MS,
    shrink: given.shrink ?? true,
    pageDir: given.pageDir ?? "kvraft-failures",
    signal: given.signal,
  };
}

function parseFaults(text: string): number[] {
  return text === "none" ? [] : text.split(",").map((each) => readText(integer(1), each, "each of KVRAFT_FAULTS"));
}

/** Returns the environment variables that replay a run. */
export function replayVariables(seed: number, onlyFaults: readonly number[] | undefined): string {
  const faults = onlyFaults && { KVRAFT_FAULTS: onlyFaults.join(",") || "none" };
  return shellVariables({ KVRAFT_SEED: String(seed), ...faults });
}
