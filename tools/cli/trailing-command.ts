// Separates kvraft's flags from those of the command that `lock` or `elect` runs, if the user has not written "--"
// before it.

import type { Command } from "commander";

import { warn } from "./command.js";
import type { Outside } from "./outside.js";

const isOption = (word: string): boolean => /^-./.test(word) && Number.isNaN(Number(word));

/**
 * Returns the arguments of `command` with "--" before its argument `[command...]`, if it has one. `command` is the
 * subcommand of kvraft. Its own flags still go to kvraft if they come after the program's name, as in `kvraft lock a
 * backup.sh --ttl 5s`, because scripts rely on that. Each such flag causes a warning.
 */
export function separateTrailingCommand(
  command: Command,
  args: readonly string[],
  outside: Outside,
): readonly string[] {
  let operandsBefore = command.registeredArguments.findIndex((each) => each.variadic && each.name() === "command");
  if (operandsBefore < 0) return args;
  const own: string[] = [];
  const trailing: string[] = [];
  const rest = [...args];
  const remedy = `put "--" before the command, and kvraft's flags before that`;
  const warnIfTaken = (flag: string): void => {
    if (trailing.length > 0) warn(outside, `"${flag}" goes to kvraft, so ${trailing[0]} does not get it; ${remedy}`);
  };
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    if (word === "--") {
      warnIfTaken(word);
      break;
    }
    const [flag = ""] = word.split("=");
    const option = command.options.find((each) => each.long === (each.isBoolean() ? word : flag));
    // Many programs have a --data-dir, and theirs must never choose where the lock is.
    if (option !== undefined && (flag !== "--data-dir" || trailing.length === 0)) {
      warnIfTaken(flag);
      own.push(word);
      if (!option.required || word !== flag) continue;
      // Commander reports the missing value.
      if (rest.length === 0) return own;
      own.push(...rest.splice(0, 1));
    } else if (trailing.length === 0 && (isOption(word) || operandsBefore-- > 0)) {
      own.push(word);
    } else {
      trailing.push(word);
    }
  }
  return trailing.length === 0 ? args : [...own, "--", ...trailing, ...rest];
}
