import { readdirSync } from "node:fs";
import { join } from "node:path";

import type { Command } from "commander";

import { ConfigError } from "../../server/config-error.js";
import { inspect } from "../../server/inspect.js";
import { formatInspection } from "../../storage/index.js";
import { addCommand } from "./command.js";
import { Exit, type Outside } from "./outside.js";
import { visible } from "./visible.js";

/** `kvraft inspect`: reads a data directory, and changes nothing. */
export function inspectCommand(program: Command, outside: Outside): void {
  const description = "show what a data directory, or a part of it, holds and what is wrong with it";
  addCommand(program, outside, { usage: "inspect <dir>", description, flags: {} }, async (texts, [dir = ""]) => {
    const found = await Promise.all(logDirectories(dir).map((each) => inspect(each)));
    const text = texts["json"] ? JSON.stringify(found, errorsAsData) : found.map(formatInspection).join("\n\n");
    outside.out(visible(`${text}\n`));
    return found.every((each) => each.problem === null) ? Exit.ok : Exit.node;
  });
}

/** `dir` itself, or the directories of groups below it. */
function logDirectories(dir: string): string[] {
  const found: string[] = [];
  const visit = (path: string, depth: number): void => {
    const entries = readdirSync(path, { withFileTypes: true });
    if (entries.some(({ name }) => /^(wal|snapshot)-\d+\.(log|snap)/.test(name))) found.push(path);
    else if (depth > 0) for (const entry of entries) if (entry.isDirectory()) visit(join(path, entry.name), depth - 1);
  };
  try {
    visit(dir, 2);
  } catch (error) {
    throw new ConfigError("dir", `${dir} cannot be read (${(error as NodeJS.ErrnoException).code})`);
  }
  if (found.length === 0) throw new ConfigError("dir", `${dir} holds no data of a node, nor do the directories in it`);
  return found.sort();
}

function errorsAsData(_key: string, value: unknown): unknown {
  return value instanceof Error ? { code: (value as { code?: unknown }).code, message: value.message } : value;
}
