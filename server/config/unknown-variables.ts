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

/** Returns the variables that a process with these settings reads, each with the path of its setting. */
function pathsByVariable(settings: Settings): Map<string, string> {
  // A setting without a help text, such as the inline `tls.cert`, has no variable.
  const sources = sourcesOf(settings).filter(({ setting }) => setting.help !== "");
  return new Map([["KVRAFT_CONFIG", "config"], ...sources.map(({ variable, path }) => [variable, path] as const)]);
}

/** Lists the variables that look like settings but are none. */
export function unknownVariables(environment: Environment): UnknownVariable[] {
  const names = [...pathsByVariable(nodeSettings).keys()].map((variable) => variable.slice(PREFIX.length));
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
 * Refuses a variable that stands for one of `settings`: its former name, or a mistaken name while that setting is
 * missing. A process that ran without the setting could use the wrong directory or cluster, or ask for no secret. Any
 * other variable may be the deployment's own. `given` has the settings and flags that the process has got.
 * @throws ConfigError
 */
export function refuseMisspeltVariables(environment: Environment, given: RawConfig, settings: Settings): void {
  const isNode = settings === nodeSettings;
  const paths = pathsByVariable(settings);
  const inVariables = [...paths].flatMap(([variable, path]) => (variableText(variable, environment) ? path : []));
  const isGiven = (path: string): boolean => valueAt(given, path) !== undefined || inVariables.includes(path);

  for (const { variable, meant = "", message } of unknownVariables(environment)) {
    // A client has the flag --group, which has no variable.
    const path = !isNode && lettersOf(variable) === "GROUP" ? "group" : paths.get(meant);
    if (path === undefined || !environment[variable]) continue;
    const isFormerName = replacementOf(lettersOf(variable), [lettersOf(meant)]) !== undefined;
    // A credential is the same setting whether it is given inline or as a file.
    const inline = path.replace(/File$/, "");
    const isMissing = !isGiven(inline) && !isGiven(`${inline}File`);
    // A node without a credential lets strangers in, so less evidence is enough. The nodes refuse such a client.
    const isMistake = isSlip(variable, meant) || (isNode && resemblesCredential(variable, meant));
    if (isFormerName || (isMissing && isMistake && !isDescriptive(variable, meant))) {
      throw new ConfigError(variable, `${message} Rename or unset it`);
    }
  }
}

const MAX_SLIPPED_LETTERS = 2;

/** Whether a variable is a typo of the variable `meant`, or a listed guess at it. */
function isSlip(variable: string, meant: string): boolean {
  const typed = lettersOf(variable);
  const name = lettersOf(meant);
  return GUESSES[typed] === name || editDistance(typed, name) <= MAX_SLIPPED_LETTERS;
}

/** Whether both variables mention a credential. KVRAFT_SCRIPT_FILE does not, although it is near one that does. */
function resemblesCredential(variable: string, meant: string): boolean {
  return /SECRET|TLS/.test(meant) && /SECRET|TLS|SSL|CERT|KEY|_CA(_|$)/i.test(variable);
}

/** The words of variables that describe something, or belong to another system: KVRAFT_SECRET_ARN holds no secret. */
const DESCRIPTIVE_WORDS =
  /(?<!FILE)_(NAME|ID|ARN|REF|URL|URI|TAG|TYPE|MODE|ROLE|SIZE|LEN|TTL|AGE|TIME|DAYS|JWT|APP|API|WEB|SSH|ENV)(?=_|$)/g;

/** Whether a variable has a descriptive word that `meant` lacks. */
function isDescriptive(variable: string, meant: string): boolean {
  return [...variable.toUpperCase().matchAll(DESCRIPTIVE_WORDS)].some(([, word]) => !meant.includes(word as string));
}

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
  // Kubernetes keeps a certificate in a "TLS Secret".
  TLSSECRET: "TLSCERTFILE",
};

/** The usual names of each credential, without their separators. */
const CREDENTIAL_GUESSES: Readonly<Record<string, RegExp>> = {
  SECRET: /^(CLUSTER|SHARED|AUTH|PEER|NODE)?SECRET(KEY|TOKEN)?$/,
  TLSCAFILE: /^(M?TLS|SSL|PEER|SERVER|NODE|CLIENT|ROOT|TRUSTED)*CA(CERT|BUNDLE)?$/,
  TLSCERTFILE: /^(M?TLS|SSL|PEER|SERVER|NODE)*(CERT|CRT|CERTIFICATE)$/,
  TLSKEYFILE: /^(M?TLS|SSL|PEER|SERVER|NODE|PRIVATE)*KEY$/,
};

/** Returns the letters of the credential's variable that `typed` spells out in other words, if there is one. */
function guessedCredential(typed: string): string | undefined {
  // The prefix says whose credential it is. The rest of the name may end with its location, or with its encoding.
  const parts = /^(ETCD|PREVIOUS)?(.*?)(?:(FILE|FILENAME|FILEPATH|PATH|DIR)|PEM|DATA|VALUE|CONTENTS?|BASE64|B64)?$/;
  const [, prefix = "", stem = "", location] = parts.exec(typed) ?? [];
  const name = Object.keys(CREDENTIAL_GUESSES).find((each) => CREDENTIAL_GUESSES[each]?.test(stem));
  if (name === undefined) return undefined;
  // Without more, KVRAFT_KEY may be a key of the store, and KVRAFT_NODE_KEY an id.
  const isCredential = name === "SECRET" || /TLS|SSL/.test(stem) || prefix === "ETCD" || location !== undefined;
  if (!isCredential) return undefined;
  return prefix + (name === "SECRET" && location !== undefined ? "SECRETFILE" : name);
}

/**
 * Returns the one of `names` that is guessed at, or differs only in separators and letter case, or else the nearest.
 */
function mostSimilar(name: string, names: readonly string[]): string | undefined {
  const typed = lettersOf(name);
  const letters = GUESSES[typed] ?? guessedCredential(typed) ?? typed;
  return names.find((each) => lettersOf(each) === letters) ?? nearest(name, names);
}

function hintFor(name: string, meant: string | undefined): string {
  // KVRAFT_GROUP may be meant for a client's flag --group, which has no variable, or for a node's setting `groups`.
  if (lettersOf(name) === "GROUP") return "; give a client --group, and a node KVRAFT_GROUPS.";
  return meant === undefined ? "" : `; did you mean ${meant}?`;
}
