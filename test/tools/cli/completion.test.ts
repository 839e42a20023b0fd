import { spawnSync } from "node:child_process";

import { expect, test } from "vitest";

import { needs } from "../../harness/platform.js";
import { kvraft } from "../../harness/process/command-line.js";

test("zsh and fish get every command too", async () => {
  for (const shell of ["zsh", "fish"]) {
    const { code, out } = await kvraft(["completion", shell]);
    expect(code).toBe(0);
    for (const name of ["sweep", "rm", "completion", "engine"]) expect(out).toContain(name);
  }
  expect(await kvraft(["completion", "tcsh"])).toMatchObject({
    code: 2,
    err: "kvraft: there is no completion for tcsh; known are bash, zsh, fish [INVALID_ARGUMENT]\n",
  });
});

/** Takes away the builtins that came with bash 4. */
const AS_BASH_3 = "BASH_COMPAT=3.2; enable -n mapfile readarray compopt 2>/dev/null";

/** Returns the completions that bash offers for the last of these words. */
async function offered(...words: string[]): Promise<string[]> {
  const { out } = await kvraft(["completion", "bash"]);
  const quoted = ["kvraft", ...words].map((word) => `'${word}'`).join(" ");
  const ask = `COMP_WORDS=(${quoted}); COMP_CWORD=${words.length}; _kvraft; printf '%s\\n' "\${COMPREPLY[@]}"`;
  const { stdout, stderr } = spawnSync("bash", ["-c", `${AS_BASH_3}\n${out}\n${ask}`], { encoding: "utf8" });
  expect(stderr).toBe("");
  return stdout.split("\n").filter((line) => line !== "");
}

test("bash completes commands, flags and the words that a flag takes", { tags: "slow" }, async () => {
  needs("shell");
  expect(await offered("s")).toEqual(["sweep", "serve", "set", "status", "snapshot", "shards"]);
  expect(await offered("shards", "")).toEqual(["status", "init", "join", "leave", "move", "where"]);
  expect(await offered("queue", "re")).toEqual(["remove", "retry", "resume"]);
  expect(await offered("cluster", "--s")).toEqual(["--size", "--shard-groups"]);
  expect(await offered("rm", "--time")).toEqual(["--timeout"]);
  expect(await offered("cluster", "--engine", "")).toEqual(["raft", "paxos"]);
  expect(await offered("completion", "z")).toEqual(["zsh"]);
  expect(await offered("--json", "--timeout", "5s", "ge")).toEqual(["get"]);
  expect(await offered("--json", "put", "--he")).toEqual(["--hex"]);
  expect(await offered("put", "")).toEqual([]);
});

test("lab completes to its labels, and not to the placeholders of its usage", { tags: "slow" }, async () => {
  needs("shell");
  expect(await offered("lab", "2")).toEqual(["2A", "2B", "2C", "2D"]);
  expect(await offered("lab", "p")).toEqual(["points"]);
});

test("the script for bash has no syntax that bash 3.2 refuses, and falls back to file names there", async () => {
  const { out } = await kvraft(["completion", "bash"]);
  const extendedPattern = /[@+*?!]\(/;
  const associativeArray = /(declare|local) -A/;
  const caseConversion = /\$\{\w+[,^]/;
  const newOperator = /;&|\|&|&>>/;
  for (const syntax of [extendedPattern, associativeArray, caseConversion, newOperator]) {
    expect(out).not.toMatch(syntax);
  }
  expect(out).toContain("complete -o default -F _kvraft kvraft");
});
