// `kvraft member`, which lists, adds, removes and replaces the nodes of a running cluster. The cluster carries out a
// change by itself. The command only requests it, and shows its progress.

import type { Command } from "commander";

import {
  boolean,
  InvalidArgumentError,
  setting,
  shell,
  visibleJson,
  visibleLine,
  visibleLines,
} from "../../../runtime/index.js";
import { checkNode, type MemberChange, type MemberChangeOptions } from "../../../server/admin/cluster-members.js";
import type { MemberOverview } from "../../../server/health/member-overview.js";
import { memberProblemLines, verdictOf } from "../../../server/health/verdict.js";
import { readFlags, type Texts } from "../command.js";
import { addActions, type ClientContext, type CommandResult } from "../options.js";
import type { Outside } from "../outside.js";
import { ProgressBar } from "../progress.js";
import { table } from "../table.js";

const memberFlags = {
  learner: setting(boolean, false, "", "add a node that gets the data but does not vote"),
  dryRun: setting(boolean, false, "", "make all checks, but change nothing"),
  noWait: setting(boolean, false, "", "return once the cluster has accepted the change"),
};

const USAGE: Readonly<Record<string, readonly [form: string, pattern: RegExp]>> = {
  list: ["list", /^$/],
  add: ["add ID=HOST:PORT", /^\d+=\S+$/],
  remove: ["remove ID", /^\d+$/],
  replace: ["replace ID [ID=HOST:PORT]", /^\d+( \d+=\S+)?$/],
};

const EXAMPLES = `
Examples:
  kvraft member list
  kvraft member add 4=host4:7001        start it first, with:
    kvraft serve --join --myid 4 --nodes 4=host4:7001,1=host1:7001
  kvraft member remove 2
  kvraft member replace 2               node 2 runs with --join on an empty disk
  kvraft member replace 2 4=host4:7001

An accepted change goes on if this command is interrupted. Repeat the command to watch it again.
`;

/** Adds `kvraft member` with its actions list, add, remove and replace. */
export function memberCommand(program: Command, outside: Outside): void {
  addActions(program, outside, outside.out)(
    "member",
    (context, args, ...rest) => (args[0] === "list" ? list(context) : makeChange(context, args, ...rest)),
    memberFlags,
    async ([typed = "", ...given], texts) => {
      const action = typed.toLowerCase();
      const args = given.filter((arg) => arg !== undefined);
      if (!Object.hasOwn(USAGE, action)) {
        throw new InvalidArgumentError(
          `member: unknown action ${visibleJson(typed)}; use list, add, remove or replace`,
        );
      }
      const [form, pattern] = USAGE[action] as (typeof USAGE)[string];
      if (!pattern.test(args.join(" "))) {
        throw new InvalidArgumentError(`member ${action}: write kvraft member ${form}`);
      }
      for (const arg of args) if (arg.includes("=")) checkNode(arg);
      if (action !== "add" && readFlags(memberFlags, texts).learner) {
        throw new InvalidArgumentError(`member ${action}: --learner belongs to member add`);
      }
      return [action, ...args];
    },
    EXAMPLES,
  );
}

async function list({ client, limits }: ClientContext): Promise<CommandResult> {
  const overview = await client.members.list(limits);
  return {
    json: overview,
    text: describeMembers(overview),
    // `isNo` makes the command exit with 1.
    isNo: !overview.hasMajority || overview.hasLeader === false,
  };
}

export function describeMembers(overview: MemberOverview): string {
  const rows = overview.members.map(({ id, address, role, problem, notReady = [], leads, lag, change }) => {
    const state = problem !== null ? "down" : notReady.length > 0 ? "unready" : "up";
    return [String(id), address, role, state, leads.join(",") || "-", String(lag ?? "-"), change ?? "-"];
  });
  const headings = ["node", "address", "role", "state", "leads", "lag", "change"];
  return [
    table([headings, ...rows]),
    ...memberProblemLines(overview).map(visibleLine),
    ...(overview.warnings ?? []),
    verdictOf(overview),
  ].join("\n");
}

async function makeChange(
  { client: { members }, limits }: ClientContext,
  [action, first = "", second]: readonly string[],
  texts: Texts,
  { err, isTerminal }: Outside,
): Promise<CommandResult> {
  const { dryRun, learner, noWait } = readFlags(memberFlags, texts);
  const request = (options: MemberChangeOptions): Promise<MemberChange> => {
    if (action === "add") return members.add(first, { ...options, learner });
    return action === "remove"
      ? members.remove(Number(first), options)
      : members.replace(Number(first), second, options);
  };
  // The timeout limits only the request. A new node may need hours to catch up.
  const result = await request({ ...limits, dryRun, wait: false });
  const isDone = !dryRun && !noWait;
  if (isDone) {
    if (isTerminal && result.isNew) err("the change is accepted, and goes on if you interrupt this command\n");
    const bar = new ProgressBar({ write: err, isTerminal, columns: process.stderr.columns });
    await members.follow(result, ({ fraction, message }) => bar.update(fraction, message)).finally(() => bar.clear());
  }
  const id = Number.parseInt(first);
  const done = { add: `added as a ${learner ? "learner" : "voter"}`, remove: "removed", replace: "replaced" }[
    action as "add"
  ];
  const tense = dryRun ? "would be" : noWait ? "is being" : "is";
  // The suggested command names the new members, because the nodes in the user's --nodes may be about to leave.
  const nodes = texts["nodes"] ? ["--nodes", result.members.map(({ address }) => address).join(",")] : [];
  const note = isDone || dryRun ? "" : shell`; "kvraft member list ${nodes}" shows the progress`;
  const headline = result.isNew
    ? `node ${id} ${tense} ${done}${note}`
    : `nothing to change: the members are as requested`;
  return {
    json: { ...result, dryRun, isDone },
    text: visibleLines([headline, ...describeResult(result), ...(result.warnings ?? [])]),
  };
}

function describeResult({ members }: MemberChange): string[] {
  const lines = (["voter", "learner"] as const).flatMap((role) => {
    const nodes = members.filter((member) => member.role === role).map(({ id, address }) => `${id}=${address}`);
    return nodes.length === 0 ? [] : `${role}s: ${nodes.join(",")}`;
  });
  const voters = members.filter(({ role }) => role === "voter").length;
  const hint = `${voters} voters survive no more failures than ${voters - 1}; an odd number is better`;
  return voters % 2 === 0 ? [...lines, hint] : lines;
}
