// @module-tag slow

import { Command } from "commander";
import { expect, test } from "vitest";

import { addCommands } from "../../../tools/cli/index.js";
import { processOutside } from "../../../tools/cli/outside.js";
import { kvraft } from "../../harness/process/command-line.js";

const program = new Command();
await addCommands(program, processOutside);
const names = program.commands.map((command) => command.name());

test("the overview lists each command once, under its task", async () => {
  const { out } = await kvraft(["--help"]);
  expect(out.match(/(?<=^ {2})[a-z]+/gm)?.toSorted()).toEqual([...names, "help"].toSorted());
  expect(out).toContain("Back up and move data:\n  backup ");
  expect(out).not.toContain("Commands:");
});

test("all help fits 80 columns", async () => {
  const lines = new Set<string>();
  for (const words of [[], ...names.map((name) => [name])]) {
    const { out } = await kvraft([...words, "--help"]);
    expect(out).toContain("Usage:");
    for (const line of out.split("\n")) lines.add(line);
  }
  expect([...lines].filter((line) => line.length > 80)).toEqual([]);
});
