import { Command } from "commander";
import { describe, expect, test } from "vitest";

import { KvraftError } from "../../../runtime/index.js";
import { isFlag, sourcesOf } from "../../../runtime/index.js";
import { nodeSettings } from "../../../server/config/settings.js";
import { startNode } from "../../../server/index.js";
import { NodeMetrics } from "../../../server/node/monitoring/metrics.js";
import { addCommands } from "../../../tools/cli/index.js";
import { Exit, EXIT_OF, processOutside, run } from "../../../tools/cli/outside.js";
import { transportLimits } from "../../../transport/index.js";
import { bare, documented, readText, ROOT, tableOf, withTable } from "../../harness/documents.js";
import { scratch } from "../../harness/process/nodes.js";

const reference = (name: string): string => readText(`docs/reference/${name}.md`);

/** Compares a generated table with its page. `npm run docs` rewrites the table. */
async function expectTable(name: string, title: string, rows: string[][]): Promise<void> {
  await expect(withTable(reference(name), title, rows)).toMatchFileSnapshot(`${ROOT}docs/reference/${name}.md`);
}

test("each name of a command loads that command alone", async () => {
  const all = new Command();
  await addCommands(all, processOutside);
  for (const name of all.commands.flatMap((command) => [command.name(), ...command.aliases()])) {
    const program = new Command();
    await addCommands(program, processOutside, name);
    expect(program.commands.length, name).toBe(1);
  }
});

describe("docs/reference", () => {
  test("lists the settings with their doc comments", async () => {
    const tls = "server/config/tls-settings.ts";
    const rows = documented(nodeSettings, "server/config/settings.ts", { tls, etcdTls: tls }).map(
      ({ path, flag, variable, setting, standard, meaning }) => {
        const names = [isFlag(setting) ? `\`${flag}\`` : "-", setting.help === "" ? "-" : `\`${variable}\``];
        return [`\`${path}\``, ...names, standard, meaning];
      },
    );
    await expectTable("configuration", "setting", rows);
  });

  test("lists the transport limits with their doc comments", async () => {
    const limits = documented(transportLimits, "transport/limits/limits.ts");
    const rows = limits.map(({ path, standard, meaning }) => [`\`${path}\``, standard, meaning]);
    await expectTable("limits", "limit", rows);
  });

  test("lists every command with its flags", async () => {
    const program = new Command("kvraft");
    await addCommands(program, processOutside);
    // A command may have a row for each of its actions.
    const flagsByName = (title: string): Map<string, string> => {
      const flags = new Map<string, string>();
      for (const [usage, , own] of tableOf(reference("cli"), title)) {
        const name = bare(usage as string).split(" ")[0]!;
        flags.set(name, `${flags.get(name) ?? ""} ${own}`);
      }
      return flags;
    };
    const clients = flagsByName("client command");
    const rows = new Map([...flagsByName("command"), ...clients]);
    expect(new Set(rows.keys())).toEqual(new Set(program.commands.map((command) => command.name())));
    // Settings, the flags that all clients share and the flags of the sweep are documented elsewhere.
    const settings = new Set(sourcesOf(nodeSettings).map(({ flag }) => flag));
    const shared = new Set(["--config", "--group", "--timeout", "--json"]);
    const ownMeanings = new Set(["backup --groups", "restore --etcd-group", "restore --max-memory-bytes"]);
    for (const command of program.commands) {
      const name = command.name();
      if (name === "sweep") continue;
      const wanted = command.options
        .filter(({ hidden }) => !hidden)
        .map(({ long }) => long as string)
        .filter(
          (flag) =>
            !(clients.has(name) && shared.has(flag)) &&
            (["cluster", "check", "lab"].includes(name) || ownMeanings.has(`${name} ${flag}`) || !settings.has(flag)),
        );
      const listed = new Set(rows.get(name)?.match(/--[a-z][a-z\d-]*/g));
      expect([...listed].sort(), name).toEqual(wanted.sort());
    }
  });

  test("lists the metrics with their descriptions", async () => {
    await using node = await startNode({
      nodes: [{ id: 1, host: "127.0.0.1", port: 0 }],
      myid: 1,
      dataDir: scratch(),
      electionTimeout: 50,
    });
    const text = await new NodeMetrics(() => node.status()).text();
    const rows = [...text.matchAll(/^# HELP (\S+) (.*)\n# TYPE \S+ (\S+)$/gm)].map(([, name, help, kind]) => [
      `\`${name}\``,
      kind as string,
      help as string,
    ]);
    expect(rows.length).toBeGreaterThan(30);
    await expectTable("metrics", "metric", rows);
  });

  test("lists every error code once", () => {
    const sections = reference("errors").split("\n## ");
    const codes = sections
      .flatMap((section) => tableOf(section, "code"))
      .map(([code]) => bare(code as string).replace(" †", ""));
    expect(new Set(codes).size).toBe(codes.length);
    expect(Object.keys(EXIT_OF).filter((code) => !codes.includes(code))).toEqual([]);
  });

  test("has no error code of the store that exits as a bug", async () => {
    const sections = reference("errors")
      .split("\n## ")
      .filter((section) => !section.startsWith("Simulation"));
    const bugs: string[] = [];
    for (const [cell] of sections.flatMap((section) => tableOf(section, "code"))) {
      const code = bare(cell as string).replace(" †", "");
      const setExitCode = (exitCode: number): void => void (exitCode === Exit.bug && bugs.push(code));
      await run({ ...processOutside, err: () => {}, setExitCode }, false, () =>
        Promise.reject(new KvraftError(code, "")),
      );
    }
    // A failed internal check is a bug, and so is a command that misuses Raft's channel.
    expect(bugs).toEqual(["INVARIANT", "APPLYCH_TAKEN", "APPLYCH_BUSY"]);
  });
});
