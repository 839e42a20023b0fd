import { Command } from "commander";
import { describe, expect, test } from "vitest";

import { addCommands } from "../../tools/cli/index.js";
import { EXIT_OF, processOutside } from "../../tools/cli/outside.js";
import { NodeMetrics } from "../../server/metrics.js";
import { isFlag, sourcesOf, withDeprecatedNames } from "../../runtime/index.js";
import { startNode } from "../../server/index.js";
import { nodeSettings } from "../../server/settings.js";
import { transportLimits } from "../../transport/index.js";
import { bare, deadLinksIn, documented, flagsIn, readText, ROOT, tableOf, withTable } from "../harness/documents.js";
import { scratch } from "../harness/nodes.js";

const operations = readText("docs/operations.md");
const table = (title: string): string[][] => tableOf(operations, title);

describe("docs/operations.md", () => {
  test("settings and limits are those of the code, with its comments; -u writes them anew", async () => {
    const settings = documented(nodeSettings, "server/settings.ts").map(
      ({ path, flag, variable, setting, standard, meaning }) => {
        const names = [isFlag(setting) ? `\`${flag}\`` : "-", setting.help === "" ? "-" : `\`${variable}\``];
        return [`\`${path}\``, ...names, standard, meaning];
      },
    );
    const limits = documented(transportLimits, "transport/limits.ts");
    const page = withTable(operations, "setting", settings);
    const rows = limits.map(({ path, standard, meaning }) => [`\`${path}\``, standard, meaning]);
    await expect(withTable(page, "limit", rows)).toMatchFileSnapshot(`${ROOT}docs/operations.md`);
  });

  test("commands and their flags", async () => {
    const program = new Command("kvraft");
    await addCommands(program, processOutside);
    const commands = program.commands.filter((command) => command.name() !== "sweep");
    const rows = new Map(table("command").map(([usage, , flags]) => [bare(usage as string).split(" ")[0], flags]));
    expect([...rows.keys()].sort()).toEqual(commands.map((command) => command.name()).sort());
    // What all clients have stands with the first of them; settings of clusters and nodes stand in their own table.
    const settings = new Set(sourcesOf(withDeprecatedNames(nodeSettings)).map(({ flag }) => flag));
    const ofClients = new Set(["--config", "--group", "--timeout", "--json"]);
    const alone = new Set(["get", "serve", "cluster", "inspect", "check"]);
    for (const command of commands) {
      const name = command.name();
      const wanted = command.options
        .map(({ long }) => long as string)
        .filter((flag) =>
          ofClients.has(flag) && name !== "serve" ? alone.has(name) : name === "cluster" || !settings.has(flag),
        );
      const documented = flagsIn(rows.get(name) as string);
      expect(documented.sort(), name).toEqual(wanted.sort());
    }
  });

  test("metrics and their kinds", async () => {
    await using node = await startNode({
      nodes: [{ id: 1, host: "127.0.0.1", port: 0 }],
      myid: 1,
      dataDir: scratch(),
      timeout: 50,
    });
    const text = await new NodeMetrics(() => node.status()).text();
    const found = [...text.matchAll(/^# TYPE (\S+) (\S+)$/gm)].map(([, name, kind]) => [name, kind]);
    expect(
      table("metric")
        .map(([name, kind]) => [bare(name as string), kind])
        .sort(),
    ).toEqual(found.sort());
  });

  test("error codes", () => {
    const codes = table("code").map(([code]) => bare(code as string));
    expect(new Set(codes).size).toBe(codes.length);
    expect(Object.keys(EXIT_OF).filter((code) => !codes.includes(code))).toEqual([]);
  });

  test("links to its own headings lead somewhere", () => {
    expect(deadLinksIn(operations)).toEqual([]);
  });
});
