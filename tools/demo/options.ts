// The command line of the demo (`npm start`), which shows a simulated cluster under faults.

import { homedir } from "node:os";

import { Command, CommanderError, InvalidArgumentError, Option } from "commander";

import { integer, KvraftError, setting } from "../../runtime/index.js";
import { readScript, type ScriptPlan } from "../visualizer/index.js";
import { TRANSIENT_FAULTS, type FaultKind } from "../sweep/index.js";
import { KEY_ACTIONS, isKeyAction, STEP_MS, type KeyPress } from "./key-controls.js";

export interface DemoOptions {
  readonly seed: number;
  readonly servers: number;
  /** The clients of the background load, or of the script. */
  readonly clients: number;
  /** The simulated seconds during which faults are injected. A short recovery phase follows. */
  readonly seconds: number;
  readonly faults: readonly FaultKind[];
  /** Whether to run at full speed, without the live view. */
  readonly fast: boolean;
  /** The key presses to replay from an earlier run. */
  readonly keys: readonly KeyPress[];
  /** The user's own schedule, which replaces the random faults and load. */
  readonly script?: ScriptPlan & { readonly file: string };
  /** The file for the history of all operations. */
  readonly history?: string;
  /** The file for the run's timeline page. */
  readonly inspect?: string;
}

type Flags = Omit<DemoOptions, "seed" | "fast" | "script"> & { seed?: number; fast?: boolean; script?: string };

/** The command line was wrong, or asked for help: print `text` and exit with `exitCode`. */
export class UsageExit extends Error {
  readonly exitCode: number;

  constructor(text: string, exitCode: number) {
    super(text);
    this.exitCode = exitCode;
  }
}

export const DEFAULTS = { servers: 5, clients: 5, seconds: 30 } as const;

/**
 * The network faults, crashes and pauses. They are in the order of `TRANSIENT_FAULTS`, the faults from which every
 * server recovers.
 */
export const DEFAULT_FAULTS: readonly FaultKind[] = [
  ...(["loss", "delay", "late", "duplicate", "partition", "cut", "isolateLeader", "flap"] as const),
  ...(["crash", "crashLeader", "pause", "pauseLeader"] as const),
];

const LARGEST_RANDOM_SEED = 9999;

/** Alternative names that `--faults` accepts. */
const ALIASES: ReadonlyMap<string, string> = new Map([
  ["oneway", "cut"],
  ["reorder", "delay"],
]);

/**
 * Parses the command line. `random` chooses the seed if none is given.
 * @throws UsageExit if an option is invalid. Its text names the option and says what is expected.
 */
export function parseOptions(args: readonly string[], random: () => number): DemoOptions {
  let printed = "";
  const command = new Command("kvraft-demo")
    .usage("[options]")
    .description(
      "Raft servers elect, replicate, partition, crash, heal and lose nothing; a linearizability checker verifies it.",
    )
    .option(
      "--seed <number>",
      "random seed; the same seed replays the same run (default: random, or 1 with --script)",
      integerIn(0, Number.MAX_SAFE_INTEGER),
    )
    .option("--servers <number>", "number of servers", integerIn(1, 9), DEFAULTS.servers)
    .option("--clients <number>", "number of clients in the background", integerIn(1, 50), DEFAULTS.clients)
    .option("--seconds <seconds>", "duration of fault injection, such as 30 or 2m", parseSeconds, DEFAULTS.seconds)
    .addOption(
      new Option("--faults <list>", `"all", "none", or some of ${TRANSIENT_FAULTS.join(",")}`)
        .argParser(parseFaults)
        .default(DEFAULT_FAULTS, "network faults, crashes and pauses"),
    )
    .addOption(
      new Option("--script <file>", "play your own partitions, crashes and calls; see examples/scripts/lost-reply.txt")
        .argParser(parsePath)
        .conflicts(["clients", "seconds", "faults", "keys"]),
    )
    .option("--fast", "run at full speed and print events as lines")
    .option("--keys <list>", "replay key presses from a run's summary, e.g. c12.34,h14.00", parseKeys, [])
    .option("--history <file>", "write the operation history, for `npx kvraft check FILE`", parsePath)
    .option("--inspect <file>", "write the run as an HTML page with every message, log and store", parsePath)
    .allowExcessArguments(false)
    .exitOverride()
    .configureOutput({ writeOut: (text) => (printed += text), writeErr: (text) => (printed += text) });
  try {
    command.parse(args, { from: "user" });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    throw new UsageExit(printed, error.exitCode === 0 ? 0 : 2);
  }
  const { script: file, fast = false, seed, ...options } = command.opts<Flags>();
  if (file === undefined) return { ...options, fast, seed: seed ?? 1 + Math.floor(random() * LARGEST_RANDOM_SEED) };
  const script = loadScript(file, command.getOptionValueSource("servers") === "cli" ? options.servers : undefined);
  const { plan, clients } = script;
  return {
    ...options,
    fast,
    seed: seed ?? plan.seed,
    servers: plan.servers,
    clients,
    seconds: plan.chaosMs / 1000,
    script: { ...script, file },
  };
}

function loadScript(file: string, servers: number | undefined): ScriptPlan {
  try {
    return readScript(file, servers);
  } catch (error) {
    if (!(error instanceof KvraftError)) throw error;
    throw new UsageExit(`error: ${error.message}\n`, 2);
  }
}

function integerIn(least: number, most: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!/^\d+$/.test(text) || value < least || value > most) {
      throw new InvalidArgumentError(`It must be an integer from ${least} to ${most}.`);
    }
    return value;
  };
}

const parsePath = (text: string): string => text.replace(/^~(?=[/\\])/, () => homedir());

function parseSeconds(text: string): number {
  try {
    return setting(integer(1, 3600), undefined, "<seconds>")(text, "--seconds");
  } catch {
    throw new InvalidArgumentError(
      "It must be an integer from 1 to 3600, or whole seconds with a unit, such as 90s or 2m.",
    );
  }
}

const itemsOf = (text: string): string[] => text.trim().split(/\s*,\s*/);

function parseKeys(text: string): readonly KeyPress[] {
  return itemsOf(text).map((part) => {
    const key = part.slice(0, 1);
    const atMs = Math.round(Number(part.slice(1)) * 1000);
    if (isKeyAction(key) && /^.\d+(\.\d+)?$/.test(part) && atMs % STEP_MS === 0) return { key, atMs };
    const known = Object.keys(KEY_ACTIONS).join(", ");
    throw new InvalidArgumentError(`"${part}" is not one of ${known} with the second at which it was pressed: c12.34`);
  });
}

function parseFaults(typed: string): readonly FaultKind[] {
  const text = typed.trim().toLowerCase();
  if (text === "all") return TRANSIENT_FAULTS;
  if (text === "none") return [];
  const names = itemsOf(text).map((name) => ALIASES.get(name) ?? name);
  const unknown = names.filter((name) => !TRANSIENT_FAULTS.some((kind) => kind.toLowerCase() === name));
  if (unknown.length > 0) {
    const named = unknown.map((name) => `"${name}"`).join(", ");
    throw new InvalidArgumentError(`Unknown: ${named}. Known are ${TRANSIENT_FAULTS.join(", ")}, all and none.`);
  }
  return TRANSIENT_FAULTS.filter((kind) => names.includes(kind.toLowerCase()));
}
