import { describe, expect, test } from "vitest";

import { resolveNode } from "../../../server/config/config.js";
import { nodeSettings } from "../../../server/config/settings.js";
import { combine } from "../../../server/config/sources.js";
import { main } from "../../../tools/cli/main.js";
import { processOutside } from "../../../tools/cli/outside.js";
import { resolveLimits } from "../../../transport/index.js";
import { configErrorOf } from "../../harness/process/nodes.js";

const required = { nodes: [{ id: 1, host: "127.0.0.1", port: 0 }], myid: 1 };

async function serve(...args: string[]): Promise<string> {
  let printed = "";
  const print = (text: string): void => void (printed += text);
  await main(["serve", ...args], { ...processOutside, environment: {}, out: print, err: print, setExitCode: () => {} });
  return printed;
}

describe.each([
  ["electionTimeout", "timeout", "--election-timeout", "--timeout"],
  ["heartbeatInterval", "learningInterval", "--heartbeat-interval", "--learning-interval"],
])("%s and its deprecated name %s", (name, old, flag, oldFlag) => {
  const [variable, oldVariable] = [flag, oldFlag].map(
    (each) => `KVRAFT_${each.slice(2).replace("-", "_").toUpperCase()}`,
  ) as [string, string];
  const resolve = (sources: Parameters<typeof combine>[1]): object =>
    resolveNode({ ...required, ...combine(nodeSettings, sources) });
  const resolved = { [name]: 200, [old]: 200 };

  test("either name works in every source, and the result has both", () => {
    for (const options of [{ [name]: 200 }, { [old]: 200 }, resolved]) {
      expect(resolveNode({ ...required, ...options })).toMatchObject(resolved);
      expect(resolve({ file: options })).toMatchObject(resolved);
    }
    for (const each of [variable, oldVariable]) {
      expect(resolve({ environment: { [each]: "200" } })).toMatchObject(resolved);
    }
    for (const each of [name, old]) expect(resolve({ flags: { [each]: "200" } })).toMatchObject(resolved);
  });

  test("a later source overrides an earlier one under the other name", () => {
    expect(resolve({ file: { [old]: 100 }, flags: { [name]: "200" } })).toMatchObject(resolved);
    expect(resolve({ file: { [name]: 100 }, environment: { [oldVariable]: "200" } })).toMatchObject(resolved);
  });

  test("different values in one source are an error that names both", async () => {
    const conflict = (a: string, b: string): string => `${a} is 200, but its deprecated name ${b} is 100; remove ${b}`;
    const both = { [name]: 200, [old]: 100 };
    expect(configErrorOf(() => resolveNode({ ...required, ...both })).message).toBe(conflict(name, old));
    expect(configErrorOf(() => resolve({ file: both })).message).toBe(conflict(name, old));
    const environment = { [variable]: "200", [oldVariable]: "100" };
    expect(configErrorOf(() => resolve({ environment })).message).toBe(conflict(variable, oldVariable));
    expect(await serve(flag, "200", oldFlag, "100")).toContain(conflict(flag, oldFlag));
  });

  test("--help lists the flag, and marks the old one as deprecated", async () => {
    const help = await serve("--help");
    expect(help).toContain(`\n  ${flag} <duration>`);
    expect(help).toMatch(new RegExp(`\\n  ${oldFlag} <duration>\\s+deprecated\\s+name\\s+of\\s+${flag}`));
  });
});

test("the defaults are readable under the deprecated names", () => {
  expect(resolveNode(required)).toMatchObject({ timeout: 500, learningInterval: 100 });
  expect(resolveLimits()).toMatchObject({ patienceMs: 20_000 });
});

test("limits.patienceMs is the deprecated name of limits.rpcTimeoutMs", () => {
  for (const limits of [{ rpcTimeoutMs: 80 }, { patienceMs: 80 }]) {
    expect(resolveLimits(limits)).toMatchObject({ rpcTimeoutMs: 80, patienceMs: 80 });
  }
  expect(() => resolveLimits({ rpcTimeoutMs: 80, patienceMs: 90 })).toThrow(
    "limits.rpcTimeoutMs is 80, but its deprecated name limits.patienceMs is 90; remove limits.patienceMs",
  );
});
