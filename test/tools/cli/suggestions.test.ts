import { execFileSync } from "node:child_process";

import { expect, test } from "vitest";

import { shell, shellWord } from "../../../runtime/index.js";
import type { NodeStatus } from "../../../server/index.js";
import { startCommandOf } from "../../../server/node/membership/start-command.js";
import { forThisCluster } from "../../../tools/cli/options.js";
import { needs } from "../../harness/platform.js";

test("a shell reads each value back as one word", () => {
  needs("shell");
  const words = ["a b", "it's", '"', "$HOME", "`x`", "1=[::1]:7001", "~", "*", "", "a\\b", "é;#!"];
  const output = execFileSync("sh", ["-c", shell`printf '%s\\n' ${words} ${[]}`], { encoding: "utf8" });
  expect(output).toBe(`${words.join("\n")}\n`);
});

test("Windows gets double quotes", () => {
  expect(["C:\\my data", "1=h:1,2=h:2"].map((word) => shellWord(word, "win32"))).toEqual([
    '"C:\\my data"',
    "1=h:1,2=h:2",
  ]);
});

test("a suggested command gets the flags that lead to the cluster, and no others", () => {
  const texts = {
    nodes: "h:1",
    "tls.caFile": "my ca",
    clusterId: "shop",
    secret: "hidden",
    timeout: "9",
    dryRun: "true",
  };
  const completed = forThisCluster('no leader; see "kvraft status"', texts);
  expect(completed).toMatch(
    /^no leader; see "kvraft status( --nodes h:1| --cluster-id shop| --tls-ca-file .my ca.){3}"$/,
  );
  for (const other of [
    'see "kvraft shards" at its map',
    'run "kvraft verify" on that group',
    "use `kvraft backup F --from-dir D`",
    'may not write "kvraft status"',
  ]) {
    expect(forThisCluster(other, texts)).toBe(other);
  }
});

test("a suggested command keeps its own flags, and gets no group that changes its meaning", () => {
  const complete = (command: string): string => forThisCluster(`see "${command}"`, { nodes: "h:1", group: "map" });
  expect(complete("kvraft member list --nodes h:2")).toBe('see "kvraft member list --nodes h:2 --group map"');
  expect(complete("kvraft usage --group jobs")).toBe('see "kvraft usage --group jobs --nodes h:1"');
  expect(complete("kvraft usage")).toBe('see "kvraft usage --nodes h:1"');
  expect(complete("kvraft backup FILE")).toBe('see "kvraft backup FILE --nodes h:1"');
});

test("a command for an operator gets the cluster, but not the credentials that it has refused", () => {
  const texts = { nodes: "h:1", secretFile: "s", "tls.caFile": "ca", "tls.certFile": "c", "tls.keyFile": "k" };
  expect(forThisCluster("an operator can add it again: kvraft user add --grant -- -name", texts)).toBe(
    "an operator can add it again: kvraft user add --nodes h:1 --tls-ca-file ca --grant -- -name",
  );
});

test("a command for an operator names the cluster of a configuration file, which may hold the refused credentials", () => {
  const cluster = { nodes: [{ id: 1, host: "::1", port: 1 }], clusterId: "shop" };
  expect(forThisCluster('run "kvraft user remove default"', { config: "web.json" }, { cluster })).toBe(
    `run "kvraft user remove default --nodes ${shellWord("[::1]:1")} --cluster-id shop"`,
  );
});

test("a command for an operator keeps the names by which a configuration file trusts the nodes", () => {
  const tls = { caFile: "ca", certFile: "c", keyFile: "k", nodeName: "n" };
  const cluster = { nodes: [{ host: "h", port: 1 }], tls };
  expect(forThisCluster('run "kvraft user list"', { config: "web.json" }, { cluster })).toBe(
    'run "kvraft user list --nodes h:1 --tls-ca-file ca --tls-node-name n"',
  );
});

test("the credentials of an operator that was removed stay out of advice", () => {
  const refusal = "an operator can add it again: kvraft user add NAME";
  expect(forThisCluster(refusal, { secretFile: "s" }, { isOperator: true })).toBe(refusal);
});

test("a key in a message stays as it is, and the advice after it is completed", () => {
  for (const key of ["kvraft status", "see `kvraft status`", '"; "kvraft status"', "\\", "\u2028`kvraft status`"]) {
    const what = `it is sharded, and ${JSON.stringify(key)} failed`;
    expect(forThisCluster(`${what}; see "kvraft shards"`, { nodes: "h:1" })).toBe(
      `${what}; see "kvraft shards --nodes h:1"`,
    );
  }
});

test("the command for a new node fits the cluster", () => {
  const peers = [
    { id: 2, address: "b:1", error: "down" },
    { id: 3, address: "c:1", error: null },
  ];
  const status = { id: 1, advertised: "a:1", clusterId: "kvraft", clusterIdentity: "ab", engine: "raft", peers };
  const command = (groups: object, hasData = false): string =>
    startCommandOf({ id: 1, host: "d", port: 1 }, { own: { ...status, groups } as unknown as NodeStatus }, hasData);
  expect(command({ kv: { kind: "kv" } }, true)).toBe(
    "kvraft serve --join --myid 1 --nodes 1=d:1,3=c:1 --allow-unauthenticated --data-dir kvraft-data-ab-0",
  );
  expect(command({ jobs: { kind: "custom" } })).toMatch(/^run your program.* nodes: "1=d:1,3=c:1"$/);
});
