// Finds the `KVRAFT_*` environment variables that are no settings. Such a variable is either a mistake, or one of the
// deployment's own. A process refuses to start over a likely mistake, and a node warns of the others.

import { editDistance, nearest, replacementOf, sourcesOf, type Settings } from "../../runtime/index.js";
import { ConfigError } from "./error.js";
import { nodeSettings } from "./settings.js";
import { isServiceLink, valueAt, variableText, type Environment, type RawConfig } from "./sources.js";

const PREFIX = "KVRAFT_";

/** A `KVRAFT_` variable that has no effect. `meant` is the variable with a similar name, if there is one. */
export interface UnknownVariable {
  readonly variable: string;
  readonly meant: string | undefined;
  readonly message: string;
}

/** Lists the variables that look like settings but are none. */
export function unknownVariables(environment: Environment): UnknownVariable[] {
  // A setting without a help text has no variable.
  const settings = sourcesOf(nodeSettings).filter(({ setting }) => setting.help !== "");
  const names = ["CONFIG", ...settings.map(({ variable }) => variable.slice(PREFIX.length))];
  return Object.keys(environment).flatMap((variable) => {
    const [, name] = /^KV_?RAFT_(.*)/i.exec(variable) ?? [];
    // `kvraft lock` passes KVRAFT_TOKEN to its command.
    if (name === undefined || variable === "KVRAFT_TOKEN" || isServiceLink(variable, environment)) return [];

    // kvraft looks up only the upper-case spelling. Windows ignores the letter case of variables, so there `in` also
    // finds a variable in lower case, which then has its effect.
    const spelling = PREFIX + name.toUpperCase();
    const isRead = variable.toUpperCase() === spelling && spelling in environment;
    if (isRead && names.includes(name.toUpperCase())) return [];

    const similarName = mostSimilar(name, names);
    const meant = similarName && PREFIX + similarName;
    const hint = hintFor(name, meant);
    return [{ variable, meant, message: `${variable} is in the environment, but there is no such setting${hint}` }];
  });
}

/**
 * Refuses a variable that stands for one of `settings`: its former name, or a typo or a listed guess while that setting
 * is missing. A process that ran without the setting could use the wrong directory or cluster, or ask for no secret.
 * Any other variable may be the deployment's own. `given` has the settings and flags that the process has got.
 * @throws ConfigError
 */
export function refuseMisspeltVariables(environment: Environment, given: RawConfig, settings: Settings): void {
  const paths = new Map(sourcesOf(settings).map(({ variable, path }) => [variable, path]));
  paths.set("KVRAFT_CONFIG", "config");
  // A client has the flag --group instead of this setting.
  if (!paths.has("KVRAFT_GROUPS")) paths.set("KVRAFT_GROUPS", "group");
  // A secret is the same setting whether it is given inline or as a file.
  const settingOf = (path: string): string => path.replace(/(?<=secret)File$/i, "");
  const present = [...paths].flatMap(([variable, path]) =>
    valueAt(given, path) === undefined && !variableText(variable, environment) ? [] : settingOf(path),
  );

  for (const { variable, meant = "", message } of unknownVariables(environment)) {
    const path = paths.get(meant);
    if (path === undefined || !environment[variable]) continue;
    const typed = lettersOf(variable);
    const name = lettersOf(meant);
    const isFormerName = replacementOf(typed, [name]) !== undefined;
    const isSlip = GUESSES[typed] === name || editDistance(typed, name) <= MAX_SLIPPED_LETTERS;
    if (isFormerName || (isSlip && !present.includes(settingOf(path)))) {
      throw new ConfigError(variable, `${message} Rename or unset it`);
    }
  }
}

const MAX_SLIPPED_LETTERS = 2;

/** Returns a variable's name in upper case, without its prefix and separators. */
const lettersOf = (variable: string): string => variable.toUpperCase().replace(/^KV_?RAFT_|[-_]/g, "");

/** Likely guesses at the variables that name a place, without their separators. */
const GUESSES: Readonly<Record<string, string>> = {
  CONFIGFILE: "CONFIG",
  CONFIGPATH: "CONFIG",
  DATA: "DATADIR",
  DATADIRECTORY: "DATADIR",
  DATAFOLDER: "DATADIR",
  DATAPATH: "DATADIR",
  SECRETFILEPATH: "SECRETFILE",
  SECRETPATH: "SECRETFILE",
};

/**
 * Returns the one of `names` that is guessed at, or differs only in separators and letter case, or else the nearest.
 */
function mostSimilar(name: string, names: readonly string[]): string | undefined {
  const typed = lettersOf(name);
  return names.find((each) => lettersOf(each) === (GUESSES[typed] ?? typed)) ?? nearest(name, names);
}

function hintFor(name: string, meant: string | undefined): string {
  // KVRAFT_GROUP may be meant for a client's flag --group, which has no variable, or for a node's setting `groups`.
  if (name === "GROUP") return "; give a client --group, and a node KVRAFT_GROUPS.";
  return meant === undefined ? "" : `; did you mean ${meant}?`;
}
