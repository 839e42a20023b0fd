import { Option, type Command } from "commander";

import { InvalidArgumentError, isFlag, sourcesOf, readText, setting, boolean } from "../../runtime/index.js";
import type { SettingSource, Setting, Settings, Resolved } from "../../runtime/index.js";
import { EXIT_CODES_HELP, run, type Outside } from "./outside.js";
import { bytes } from "./table.js";

/** The unparsed value of each flag on the command line, by the path of its setting. */
export type Texts = Readonly<Record<string, string>>;

export interface CommandSpec {
  /** The command's name, its aliases and its arguments, such as "del|rm <key>". */
  readonly usage: string;
  readonly description: string;
  readonly flags: Settings;
  /** The text at the end of --help. The default explains the exit codes. */
  readonly footer?: string;
}

/** The flags that every command has. */
const common = { json: setting(boolean, false, "", "print JSON") };

/** Adds a command to the program. `act` returns the exit code; what it throws is reported by `run`. */
export function addCommand(
  program: Command,
  outside: Outside,
  { usage, description, flags, footer = EXIT_CODES_HELP }: CommandSpec,
  act: (texts: Texts, args: readonly string[]) => Promise<number>,
): void {
  const [names = "", ...words] = usage.split(" ");
  const [name, ...aliases] = names.split("|");
  if (outside.called !== undefined && ![name, ...aliases].includes(outside.called)) return;
  const command = program.command([name, ...words].join(" ")).aliases(aliases);
  command.description(description).addHelpText("after", footer);
  const sources = sourcesOf({ ...flags, ...common }).filter((source) => source.setting.help !== "");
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
      return act(texts, command.args);
    });
  });
}

/**
 * Rejects a secret given as a flag, and names the alternatives. The hidden flag exists for users who expect it from other tools.
 */
function refuseFlag({ path, flag, variable }: SettingSource, texts: Texts): void {
  if (texts[path] === undefined) return;
  const instead = `put it in a file that only you can read and pass ${flag}-file, or set ${variable}`;
  throw new InvalidArgumentError(
    `there is no ${flag}: other users of this machine can see the arguments of a process; ${instead}`,
  );
}

function optionOf(flag: string, { argument, help, defaultValue, words }: Setting<unknown>): Option {
  if (argument === "") return new Option(flag, help);
  if (argument === "<secret>") return new Option(`${flag} [secret]`).hideHelp();
  const value =
    argument === "<bytes>"
      ? bytes(defaultValue as number).replace(".0 ", " ")
      : defaultValue === true
        ? "yes"
        : String(defaultValue);
  const text = defaultValue === undefined ? help : `${help} (default: ${value})`;
  return new Option(`${flag} ${words ? `<${words.join("|")}>` : argument}`, text);
}

/** Parses a command's own flags and fills in the defaults. @throws InvalidArgumentError naming the flag. */
export function readFlags<S extends Settings>(flags: S, texts: Texts): Resolved<S> {
  const values = sourcesOf(flags).map(({ path, flag, setting: each }) => {
    const text = texts[path];
    return [path, text === undefined ? each.defaultValue : readText(each, text, flag)];
  });
  return Object.fromEntries(values) as Resolved<S>;
}
