import { someOf, type Check, type Checks } from "./checks.js";

/** A row in a table of settings: what the value may be, and what people are told of it. */
export interface Setting<T, D extends T | undefined = T | undefined> extends Check<T> {
  /** The value where none is given; undefined: there is none. */
  readonly defaultValue: D;
  /**
   * On the command line, the name of the value: "<ms>". Empty: the flag alone means yes. "<secret>": there is no such flag,
   * because other users of the machine see the flags of a process; the variable is there.
   */
  readonly argument: string;
  /** For --help. Empty: the command line does not have this setting. */
  readonly help: string;
}

export type Settings = Readonly<Record<string, Setting<unknown>>>;

/** The values of all settings in a table. Comments on the rows of the table show up on these fields. */
export type Resolved<S extends Settings> = {
  -readonly [N in keyof S]: ReturnType<S[N]> | Extract<S[N]["defaultValue"], undefined>;
};

export function setting<T, const D extends T | undefined>(
  check: Check<T>,
  defaultValue: D,
  argument = "",
  help = "",
): Setting<T, D> {
  const row: Check<T> = (value, field) => check(value, field);
  return Object.assign(row, check, { defaultValue, argument, help });
}

/** Checks what is given and fills in the rest. `field`: the object that holds it. @throws InvalidArgumentError */
export function resolveSettings<S extends Settings>(settings: S, given: object = {}, field = ""): Resolved<S> {
  const found = someOf(settings)(given, field);
  const entries = Object.entries(settings).map(([name, { defaultValue }]) => [name, found[name] ?? defaultValue]);
  return Object.fromEntries(entries) as Resolved<S>;
}

/** One value in a table of settings. */
export interface SettingSource {
  /** Where it stands in a configuration file: "tls.caFile". */
  readonly path: string;
  readonly flag: string;
  readonly variable: string;
  readonly setting: Setting<unknown>;
}

/** All values in a table of settings, those within objects too. */
export function sourcesOf(settings: Checks, within = ""): SettingSource[] {
  return Object.entries(settings).flatMap(([name, each]) => {
    const path = within + name;
    if (each.fields !== undefined) return sourcesOf(each.fields, `${path}.`);
    const flag = flagOf(path);
    const variable = `KVRAFT_${flag.slice(2).replaceAll("-", "_").toUpperCase()}`;
    return [{ path, flag, variable, setting: each as Setting<unknown> }];
  });
}

/** Whether the command line takes the setting as a flag. */
export function isFlag({ help, argument }: Setting<unknown>): boolean {
  return help !== "" && argument !== "<secret>";
}

/** "tls.caFile" gives "--tls-ca-file". */
export function flagOf(path: string): string {
  return `--${path.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`).replaceAll(".", "-")}`;
}
