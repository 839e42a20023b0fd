// Checks the arguments of `cluster.run`, which starts a Node program on a simulated machine, and resolves their paths.

import { realpathSync, statSync } from "node:fs";
import { isBuiltin } from "node:module";
import { isAbsolute, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { boolean, checkIsOptions, InvalidArgumentError, listOf, mustBe, optionalFields } from "../runtime/index.js";
import type { RunOptions } from "./contract.js";
import type { ServiceSpec } from "./services/index.js";

const HOST_NAME = /^(?!localhost$|[\d.]+$)\w[\w.-]*$/i;

const CHECKS = {
  name: (value: unknown, field: string): string => {
    if (typeof value === "string" && HOST_NAME.test(value)) return value;
    throw mustBe(field, 'a host name other than localhost, such as "web1" or "api.example.com"', value);
  },
  env: (value: unknown, field: string): ServiceSpec["env"] => {
    const entries = entriesOf(value, field).filter(([, each]) => each !== undefined);
    return Object.fromEntries(entries.map(([name, each]) => [name, checkString(each, `${field}.${name}`)]));
  },
  args: listOf(checkString, "strings"),
  modules: (value: unknown, field: string): ServiceSpec["fakes"] =>
    new Map(entriesOf(value, field).map(([name, fake]) => [moduleId(name), fakeOf(fake, `${field}["${name}"]`)])),
  crashes: boolean,
  restart: boolean,
};

export interface RunSpec extends ServiceSpec {
  readonly crashes: boolean;
  readonly restart: boolean;
}

/** @throws InvalidArgumentError */
export function specOf(file: unknown, options: RunOptions, defaultName: string): RunSpec {
  checkIsOptions("run", options, Object.keys(CHECKS));
  const {
    name = defaultName,
    env = {},
    args = [],
    modules = new Map(),
    crashes = true,
    restart = false,
  } = optionalFields(CHECKS)(options, "");
  return { name, file: existingFile(file, "the entry file of run"), env, args, fakes: modules, crashes, restart };
}

function entriesOf(value: unknown, field: string): [string, unknown][] {
  if (typeof value !== "object" || value === null || Array.isArray(value)) throw mustBe(field, "an object", value);
  return Object.entries(value);
}

function checkString(value: unknown, field: string): string {
  if (!["string", "number", "boolean"].includes(typeof value)) throw mustBe(field, "a string", value);
  return String(value);
}

function moduleId(name: string): string {
  if (isBuiltin(name)) return `node:${name.replace(/^node:/, "")}`;
  return /^(\.|file:)/.test(name) || isAbsolute(name) ? existingFile(name, "each path in modules") : name;
}

function fakeOf(fake: unknown, field: string): object | string {
  if (typeof fake === "string" || fake instanceof URL) return existingFile(fake, field);
  if (Object(fake) !== fake) throw mustBe(field, "the module's exports, or the path of a file", fake);
  return fake as object;
}

function existingFile(file: unknown, field: string): string {
  if (typeof file !== "string" && !(file instanceof URL)) throw mustBe(field, "a path or a file URL", file);
  const path = String(file).startsWith("file:") ? fileURLToPath(file) : resolve(String(file));
  if (statSync(path, { throwIfNoEntry: false })?.isFile()) return realpathSync(path);
  const remedy =
    "a relative path starts at the working directory; for one beside the test, pass new URL(path, import.meta.url)";
  throw new InvalidArgumentError(`${field} must exist, but there is no file ${path}; ${remedy}`);
}
