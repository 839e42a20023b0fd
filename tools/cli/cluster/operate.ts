import type { Command } from "commander";

import {
  InvalidArgumentError,
  readText,
  realRuntime,
  setting,
  integer,
  boolean,
  visibleLine,
} from "../../../runtime/index.js";
import { isWell } from "../../../server/health/diagnosis.js";
import { healthOf } from "../../../server/health/health.js";
import { checkReadiness } from "../../../server/health/readiness.js";
import { readFlags, type Texts } from "../command.js";
import { addActions, type CommandResult, type ClientContext } from "../options.js";
import type { Outside } from "../outside.js";
import { watch } from "./live-status.js";
import { closingLines, Diagnoser, troubleLines, withFindings } from "./status-report.js";
import { describe } from "./status-table.js";

/** Parses the optional node id argument. */
const idOf = (text: string | undefined): number | undefined =>
  text === undefined ? undefined : readText(integer(), text, "[node]");

const statusFlags = {
  watch: setting(boolean, false, "", "refresh every second, with throughput and latencies, until Ctrl-C"),
  canStop: setting(
    integer(),
    undefined,
    "<id>",
    "check whether every group keeps a caught-up majority without this node",
  ),
};

/** Adds the operator commands: status, transfer and snapshot. */
export function operateCommands(program: Command, outside: Outside): void {
  // Each action returns its output as text and as JSON, and `isNo` if the command is to exit with 1.
  const add = addActions(program, outside, outside.out);
  const status = async (context: ClientContext, _args: unknown, texts: Texts): Promise<CommandResult> => {
    const { client, group, limits, complete } = context;
    const json = texts["json"] !== undefined;
    const { watch: isWatching, canStop: node } = readFlags(statusFlags, texts);
    if (node !== undefined) {
      if (isWatching) throw new InvalidArgumentError("--can-stop and --watch are mutually exclusive; give only one");
      const { canStop, reasons } = await client.canStop(node, limits);
      const verdict = canStop ? "can be stopped: every group keeps a caught-up majority" : "must not be stopped now:";
      return {
        json: { node, canStop, reasons },
        text: [`node ${node} ${verdict}`, ...reasons.map(visibleLine)].join("\n"),
        isNo: !canStop,
      };
    }
    const { clock } = outside.runtime ?? realRuntime();
    const diagnoser = new Diagnoser(context, clock);
    try {
      const health = isWatching
        ? healthOf(await watch({ client, group, ...limits, json, diagnoser, complete }, outside))
        : await checkReadiness(() => client.status(limits), clock);
      const diagnosis = await diagnoser.diagnose(health);
      const nodes = describe(health.samples, outside.isTerminal ? process.stdout.columns : undefined);
      const text = [...troubleLines(diagnosis), nodes, ...closingLines(diagnosis)].join("\n");
      return { json: withFindings(health.samples, diagnosis), text, isNo: !isWell(diagnosis) };
    } finally {
      await diagnoser.close();
    }
  };
  add("status", status, statusFlags);
  add("transfer", async ({ client, limits }, [node]) => {
    const leader = await client.transferLeadership(idOf(node), limits);
    return { json: { leader }, text: `node ${leader} leads` };
  });
  add("snapshot", async ({ client, group, slowLimits }, [text]) => {
    const node = idOf(text);
    const taken: { node: number; index: number }[] = [];
    for (const id of node === undefined ? client.nodes : [node]) {
      const { groups } = await client.snapshot(id, slowLimits);
      taken.push({ node: id, index: groups[group]?.snapshotIndex ?? 0 });
    }
    const lines = taken.map((each) => `node ${each.node} has a snapshot up to entry ${each.index}`);
    return { json: taken, text: lines.join("\n") };
  });
}
