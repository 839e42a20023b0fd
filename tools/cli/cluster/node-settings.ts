// `kvraft cluster` rewrites each node's configuration file when the members or its flags change (plan.ts). This file
// finds the settings that a person has put there, which stay.

import { existsSync } from "node:fs";

import { ConfigError } from "../../../server/config/error.js";
import { readJsonFile, type RawConfig } from "../../../server/config/sources.js";

/** These follow the flags and the members, so the command replaces them. */
const PLANNED = ["myid", "nodes", "join", "engine", "httpPort", "etcdPort"];
/** The values that the command itself gives to paths, in a plain cluster or in a shard group. */
const OWN_PATHS: Readonly<Record<string, readonly unknown[]>> = { dataDir: ["."], secretFile: ["secret", "../secret"] };
/** The command itself and cluster.json depend on these, so a node cannot have values of its own. */
const FIXED = ["dataDir", "clusterId", "secret", "secretFile", "tls"];

/** Returns the settings in a node's file that a rewrite keeps. @throws ConfigError if the file cannot be read. */
export function keptSettingsIn(file: string): RawConfig {
  if (!existsSync(file)) return {};
  const settings = readJsonFile(file, "configuration file", '"closeTimeout": "10s"');
  const isOwn = (name: string): boolean => PLANNED.includes(name) || OWN_PATHS[name]?.includes(settings[name]) === true;
  return Object.fromEntries(Object.entries(settings).filter(([name]) => !isOwn(name)));
}

/** @throws ConfigError if the file sets what the command must choose. It shows no value, which may be a secret. */
export function checkFixedSettings(file: string): void {
  const kept = keptSettingsIn(file);
  const name = FIXED.find((each) => each in kept);
  if (name === undefined) return;
  const remedy = 'remove it from that file, or start each node yourself with "kvraft serve"';
  throw new ConfigError(name, `${file} has its own ${name}, which kvraft cluster must choose; ${remedy}`);
}
