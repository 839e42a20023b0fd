// `kvraft completion`, which generates a tab-completion script for bash, zsh or fish from the definitions of the
// commands.

import type { Command } from "commander";

import { InvalidArgumentError } from "../../runtime/index.js";
import { addCommand, completionsByCommand, PATH, type CommandSpec } from "./command.js";
import { Exit, type Outside } from "./outside.js";

/** The completions for a flag's value or an argument: a list of words, file names, or none for free text. */
type Values = readonly string[] | "file" | "text";

interface Flag {
  readonly name: string;
  readonly help: string;
  /** The completions for the flag's value, or null if it takes no value. */
  readonly values: Values | null;
}

interface CommandInfo {
  readonly names: readonly string[];
  readonly help: string;
  readonly flags: readonly Flag[];
  readonly values: Values;
}

const FOOTER = `
Add one of these lines to your shell's startup file:
  ~/.bashrc                   eval "$(kvraft completion bash)"
  ~/.zshrc, after compinit    source <(kvraft completion zsh)
  ~/.config/fish/config.fish  kvraft completion fish | source`;

/**
 * Adds `kvraft completion`. The script that it prints lists all commands and flags, so that pressing Tab starts no
 * process.
 */
export function completionCommand(
  program: Command,
  outside: Outside,
  allCommands: () => Promise<readonly Command[]>,
): void {
  const spec: CommandSpec = {
    name: "completion",
    flags: {},
    footer: FOOTER,
    completions: Object.keys(SCRIPTS),
  };
  addCommand(program, outside, spec, async (_texts, [typed = ""]) => {
    const shell = typed.toLowerCase();
    if (!Object.hasOwn(SCRIPTS, shell)) {
      throw new InvalidArgumentError(
        `there is no completion for ${shell}; known are ${Object.keys(SCRIPTS).join(", ")}`,
      );
    }
    outside.out(SCRIPTS[shell as keyof typeof SCRIPTS]((await allCommands()).map(describe)));
    return Exit.ok;
  });
}

function describe(command: Command): CommandInfo {
  const [argument] = command.registeredArguments;
  return {
    names: [command.name(), ...command.aliases()],
    help: command.description(),
    flags: command.options
      .filter(({ hidden }) => !hidden)
      .map(({ long, flags, description }) => {
        const [, placeholder] = /<(.+)>/.exec(flags) ?? [];
        return {
          name: long as string,
          help: description,
          values: placeholder === undefined ? null : valuesOf(placeholder),
        };
      }),
    values: completionsByCommand.get(command) ?? valuesOf(argument?.name() ?? ""),
  };
}

function valuesOf(placeholder: string): Values {
  if (PATH.test(placeholder)) return "file";
  return placeholder.includes("|") ? placeholder.split("|") : "text";
}

const SCRIPTS = { bash, zsh, fish };

// ---- bash -----------------------------------------------------------------------------------------------------------

/**
 * The script runs on bash 3.2, which macOS ships. That version cannot switch the completion of file names for one
 * word, so it offers them whenever nothing else matches.
 */
function bash(commands: readonly CommandInfo[]): string {
  const offer = (values: Values): string => {
    if (values === "text") return ":";
    return values === "file" ? "_kvraft_files -o" : `_kvraft_offer "${values.join(" ")}"`;
  };
  const cases = commands.map(({ names, flags, values }) => {
    const own = flags.flatMap((flag) => (flag.values === null ? [] : `      ${flag.name}) ${offer(flag.values)} ;;`));
    const all = flags.map(({ name }) => name).join(" ");
    const rest = `      *) if [[ $word == -* ]]; then _kvraft_offer "${all}"; else ${offer(values)}; fi ;;`;
    return [`    ${names.join("|")}) case $before in`, ...own, rest, "    esac ;;"].join("\n");
  });
  const commandNames = commands.flatMap(({ names }) => names);
  return `_kvraft_offer() { local IFS=$' \\n'; COMPREPLY=($(compgen -W "$1" -- "$word")); }
_kvraft_files() { builtin compopt "$1" default 2>/dev/null || :; }
_kvraft() {
  local word=\${COMP_WORDS[COMP_CWORD]} before=\${COMP_WORDS[COMP_CWORD - 1]}
  COMPREPLY=()
  _kvraft_files +o
  local at
  for ((at = 1; at < COMP_CWORD; at++)); do
    case \${COMP_WORDS[at]} in ${commandNames.join("|")}) break ;; esac
  done
  if ((at == COMP_CWORD)); then
    if [[ $before == --config || $before == --*-file ]]; then _kvraft_files -o
    elif [[ $before != --* || $before == --json ]]; then _kvraft_offer "${commandNames.join(" ")}"; fi
    return
  fi
  case \${COMP_WORDS[at]} in
${cases.join("\n")}
  esac
}
complete -o default -F _kvraft kvraft
`;
}

// ---- zsh ------------------------------------------------------------------------------------------------------------

/** Escapes text for single quotes in zsh, including the characters that are special to _arguments and _describe. */
const zshText = (text: string): string => text.replace(/[[\]:\\]/g, "\\$&").replaceAll("'", "'\\''");

function zsh(commands: readonly CommandInfo[]): string {
  const offer = (values: Values): string => {
    // With a blank action in place of this empty list, zsh would show a matching flag but not insert it.
    if (values === "text") return "( )";
    return values === "file" ? "_files" : `(${values.join(" ")})`;
  };
  const names = commands.flatMap((each) => each.names.map((name) => `    '${name}:${zshText(each.help)}'`));
  const cases = commands.map((each) => {
    const flags = each.flags.map(({ name, help, values }) => {
      const value = values === null ? "" : `:value:${offer(values)}`;
      return `      '${name}[${zshText(help)}]${value}'`;
    });
    const rest = `      '*:argument:${offer(each.values)}'`;
    return [`    ${each.names.join("|")}) _arguments`, ...flags, rest].join(" \\\n") + " ;;";
  });
  return `#compdef kvraft
_kvraft() {
  local -a commands=(
${names.join("\n")}
  )
  while ((CURRENT > 2)) && [[ $words[2] == --* ]]; do
    if [[ $words[2] != (--json|*=*) ]]; then
      if ((CURRENT == 3)); then _files; return; fi
      words[2]=()
      ((CURRENT--))
    fi
    words[2]=()
    ((CURRENT--))
  done
  if ((CURRENT == 2)); then _describe command commands; return; fi
  shift words
  ((CURRENT--))
  case $words[1] in
${cases.join("\n")}
  esac
}
if [[ $funcstack[1] == _kvraft ]]; then _kvraft "$@"; else compdef _kvraft kvraft; fi
`;
}

// ---- fish -----------------------------------------------------------------------------------------------------------

const fishText = (text: string): string => `'${text.replace(/['\\]/g, "\\$&")}'`;

function fish(commands: readonly CommandInfo[]): string {
  const offer = (values: Values | null): string => {
    if (values === null) return "";
    if (values === "text") return " -x";
    return values === "file" ? " -r -F" : ` -x -a ${fishText(values.join(" "))}`;
  };
  const lines = ["complete -c kvraft -f"];
  for (const { names, help, flags, values } of commands) {
    for (const name of names) lines.push(`complete -c kvraft -n __fish_use_subcommand -a ${name} -d ${fishText(help)}`);
    const head = `complete -c kvraft -n '__fish_seen_subcommand_from ${names.join(" ")}'`;
    if (values === "file") {
      lines.push(`${head} -F`);
    } else if (values !== "text") {
      lines.push(`${head} -a ${fishText(values.join(" "))}`);
    }
    for (const flag of flags) {
      lines.push(`${head} -l ${flag.name.slice(2)}${offer(flag.values)} -d ${fishText(flag.help)}`);
    }
  }
  return `${lines.join("\n")}\n`;
}
