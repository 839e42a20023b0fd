// A setting has one name. Its former name is refused with an error that gives the present one.

import { describe, expect, test } from "vitest";

import { resolveReplicaConfig } from "../../../consensus/index.js";
import { findCluster } from "../../../server/config/find-cluster.js";
import { nodeSettings } from "../../../server/config/settings.js";
import { combine } from "../../../server/config/sources.js";
import { makeNode } from "../../../server/node/start.js";
import { main } from "../../../tools/cli/main.js";
import { Exit, processOutside } from "../../../tools/cli/outside.js";
import { resolveLimits } from "../../../transport/index.js";
import { configErrorOf } from "../../harness/process/nodes.js";

const required = { nodes: [{ id: 1, host: "127.0.0.1", port: 0 }], myid: 1 };
const variableOf = (flag: string): string => `KVRAFT_${flag.slice(2).replaceAll("-", "_").toUpperCase()}`;

/** Runs a command that must fail, and returns what it prints. */
async function refusalOf(args: string[], environment = {}): Promise<string> {
  let printed = "";
  let exitCode: number | undefined;
  const print = (text: string): void => void (printed += text);
  await main(args, {
    ...processOutside,
    environment,
    out: print,
    err: print,
    setExitCode: (code) => (exitCode = code),
  });
  expect(exitCode).toBe(Exit.usage);
  return printed;
}

describe.each([
  ["timeout", "electionTimeout", "--timeout", "--election-timeout"],
  ["learningInterval", "heartbeatInterval", "--learning-interval", "--heartbeat-interval"],
  ["followerRest", "followerBatchMs", "--follower-rest", "--follower-batch-ms"],
])("%s is refused in favour of %s", (old, name, oldFlag, flag) => {
  test("in code and in a file", () => {
    const refusal = { field: old, message: `unknown setting ${old}; did you mean ${name}?` };
    expect(configErrorOf(() => makeNode({ ...required, [old]: 200 }))).toMatchObject(refusal);
    expect(configErrorOf(() => combine(nodeSettings, { file: { [old]: 200 } }))).toMatchObject(refusal);
  });

  test("as a flag and as a variable", async () => {
    expect(await refusalOf(["serve", oldFlag, "200"])).toContain(`write ${flag} in place of ${oldFlag}`);
    expect(await refusalOf(["serve"], { [variableOf(oldFlag)]: "200" })).toContain(
      `did you mean ${variableOf(flag)}? Rename or unset it`,
    );
    const both = { [variableOf(oldFlag)]: "200", [variableOf(flag)]: "200" };
    expect(await refusalOf(["serve"], both)).toContain("Rename or unset it");
  });

  test("but a client's script may use that variable", () => {
    const environment = { KVRAFT_NODES: "a:1", [variableOf(oldFlag)]: "5s" };
    expect(findCluster({ environment }).nodes).toHaveLength(1);
  });
});

test("the settings of the layers below name their replacements too", () => {
  expect(() => resolveLimits({ patienceMs: 80 } as never)).toThrow("did you mean rpcTimeoutMs?");
  expect(() => resolveReplicaConfig({ restMs: 7 } as never)).toThrow("did you mean followerBatchMs?");
});

test.each(["maxRaftStates", "services"])("the option %s of a node points to groupSettings", (old) => {
  expect(() => makeNode({ ...required, [old]: {} })).toThrow("did you mean groupSettings?");
});

test("check --timeout-ms points to --timeout", async () => {
  expect(await refusalOf(["check", "history.jsonl", "--timeout-ms", "5"])).toContain("Did you mean --timeout?");
});
