// Defines a subcommand of `kvraft` on top of Commander. Each command declares its flags as settings, and `addCommand`
// derives the options and the help from them. The command's action gets the flags as unparsed `Texts`, and parses them
// with `readFlags`.

import { Option, type Command } from "commander";

import {
  InvalidArgumentError,
  isFlag,
  sourcesOf,
  readText,
  setting,
  boolean,
  visibleLine,
} from "../../runtime/index.js";
import type { SettingSource, Setting, Settings, Resolved } from "../../runtime/index.js";
import { expandHome } from "../../server/config/typed-files.js";
import { wrapFooter } from "./help.js";
import { EXIT_CODES_HELP, run, type Outside } from "./outside.js";
import { addSummary, namesOf, type CommandName } from "./summaries.js";

/** The unparsed value of each flag on the command line, by the path of its setting. */
export type Texts = Readonly<Record<string, string>>;

export interface CommandSpec {
  readonly name: CommandName;
  readonly flags: Settings;
  /** The text at the end of --help. The default explains the exit codes. */
  readonly footer?: string;
  /** The words that a shell offers for the first argument, if its usage does not list them. */
  readonly completions?: readonly string[];
}

/** The `completions` of the commands that have any. */
export const completionsByCommand: WeakMap<Command, readonly string[]> = new WeakMap();

/** The flags that every command has. */
const common = { json: setting(boolean, false, "", "print JSON") };

/** Matches the placeholders of flags and arguments that name a file or folder. */
export const PATH = /file|path|dir|folder|history|lesson/;

interface Units {
  readonly placeholder: string;
  readonly help?: string;
  /** The units in which a default is shown, the largest first. */
  readonly factors: Readonly<Record<string, number>>;
}

/** How the help shows a flag with a unit, by the placeholder of its setting. */
const UNITS: Readonly<Record<string, Units>> = {
  "<ms>": {
    placeholder: "<duration>",
    help: "A <duration> is 500ms, 10s, 5m, 2h or 30d; a bare number is milliseconds.",
    factors: { m: 60_000, s: 1000, ms: 1 },
  },
  "<seconds>": {
    placeholder: "<seconds>",
    help: "<seconds> also takes a unit, as in 90s, 5m or 2h.",
    factors: { s: 1 },
  },
  "<bytes>": {
    placeholder: "<size>",
    help: "A <size> is 512KiB, 64MiB, 2GiB or 100MB; a bare number is bytes.",
    factors: { MiB: 2 ** 20, KiB: 2 ** 10, B: 1 },
  },
};

/** Prints a warning to standard error. */
export function warn({ err }: Pick<Outside, "err">, message: string): void {
  err(`kvraft: warning: ${visibleLine(message)}\n`);
}

/** Warns of a bare number that was probably meant as seconds, which Redis, etcd and flock count. */
function warnOfBareNumbers(texts: Texts, outside: Outside): void {
  for (const name of ["ttl", "wait"]) {
    const text = texts[name]?.trim() ?? "";
    // A TTL that is meant as milliseconds is usually a multiple of 1000, and one meant as seconds (60, 3600, 86400) is
    // not.
    const isSuspect = name === "ttl" ? Number(text) % 1000 !== 0 : Number(text) < 100;
    if (/^[1-9]\d*$/.test(text) && isSuspect) warn(outside, bareNumber(name, text));
  }
}

/** Returns the warning about a duration flag without a unit. */
export const bareNumber = (name: string, text: string): string =>
  `--${name} ${text} means ${text} milliseconds; write ${text}s for seconds, or ${text}ms to silence this warning`;

/** Adds a command to the program. `act` returns the exit code; what it throws is reported by `run`. */
export function addCommand(
  program: Command,
  outside: Outside,
  { name, flags, footer = EXIT_CODES_HELP, completions }: CommandSpec,
  act: (texts: Texts, args: readonly string[]) => Promise<number>,
): void {
  if (outside.called !== undefined && !namesOf(name).includes(outside.called)) return;
  const command = addSummary(program, name);
  if (completions) completionsByCommand.set(command, completions);
  const sources = sourcesOf({ ...flags, ...common }).filter((source) => source.setting.help !== "");
  const units = new Set(sources.flatMap((source) => UNITS[source.setting.argument]?.help ?? []));
  command.addHelpText("after", () => wrapFooter(["", ...units, footer].join("\n").replace(/^\n(?=\n)/, "")));
  const options = sources.map((source) => [source.path, optionOf(source.flag, source.setting)] as const);
  for (const [, option] of options) command.addOption(option);
  const secrets = sources.filter((source) => !isFlag(source.setting));
  command.action(async () => {
    const given = command.opts<Record<string, string | boolean>>();
    const texts: Record<string, string> = {};
    for (const [path, option] of options) {
      const value = given[option.attributeName()];
      if (value !== undefined) texts[path] = String(value);
    }
    await run(outside, texts["json"] !== undefined, () => {
      for (const secret of secrets) refuseFlag(secret, texts);
      warnOfBareNumbers(texts, outside);
      const isPath = (i: number): boolean => PATH.test(command.registeredArguments[i]?.name() ?? "");
      return act(
        texts,
        command.args.map((arg, i) => (isPath(i) ? expandHome(arg) : arg)),
      );
    });
  });
}

/**
 * Rejects a secret given as a flag, and names the alternatives. The hidden flag exists for users who expect it from
 * other tools.
 */
function refuseFlag({ path, flag, variable }: SettingSource, texts: Texts): void {
  if (texts[path] === undefined) return;
  const instead = `put it in a file that only you can read and pass ${flag}-file, or set ${variable}`;
  throw new InvalidArgumentError(
    `there is no ${flag}: other users of this machine can see the arguments of a process; ${instead}`,
  );
}

function optionOf(flag: string, { argument, help, defaultValue, words }: Setting<unknown>): Option {
  // Commander would take --no-wait for the negation of --wait, and set it to true unless it is given.
  if (argument === "") return Object.assign(new Option(flag, help), { negate: false });
  if (argument === "<secret>") return new Option(`${flag} [secret]`).hideHelp();
  const units = UNITS[argument];
  const [unit, factor = 1] =
    Object.entries(units?.factors ?? {}).find(([, each]) => Number(defaultValue) % each === 0) ?? [];
  const plain = defaultValue === true ? "yes" : String(defaultValue);
  const value = unit === undefined || defaultValue === 0 ? plain : `${Number(defaultValue) / factor}${unit}`;
  const text = defaultValue === undefined ? help : `${help} (default: ${value})`;
  return new Option(`${flag} ${words ? `<${words.join("|")}>` : (units?.placeholder ?? argument)}`, text);
}

/** Parses a command's own flags and fills in the defaults. @throws InvalidArgumentError naming the flag. */
export function readFlags<S extends Settings>(flags: S, texts: Texts): Resolved<S> {
  const values = sourcesOf(flags).map(({ path, flag, setting: each }) => {
    const text = texts[path];
    if (text === undefined) return [path, each.defaultValue];
    return [path, readText(each, PATH.test(each.argument) ? expandHome(text) : text, flag)];
  });
  return Object.fromEntries(values) as Resolved<S>;
}
