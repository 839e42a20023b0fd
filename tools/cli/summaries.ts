// The usage and description of each command, for `kvraft --help`. They are kept apart from the commands, so that the
// help need not load them.

import type { Command } from "commander";

import { HELP_HEADING } from "./help.js";

/** `usage` has the command's name, its aliases and its arguments. */
const SUMMARIES = {
  play: {
    usage: "play [lesson]",
    description:
      "watch a simulated cluster in the browser: crash servers, cut links, drop messages, and see how Raft reacts",
  },
  check: {
    usage: "check <history>",
    description:
      "check whether a history from kvraft or Jepsen is linearizable; reads JSON or EDN, or - for standard input",
  },
  sweep: {
    usage: "sweep",
    description: "simulate thousands of clusters with injected faults and check their invariants",
  },
  cluster: {
    usage: "cluster",
    description: "run a cluster on this machine, one process per node, until Ctrl-C; a node that exits is restarted",
  },
  serve: {
    usage: "serve",
    description: "run one node of a cluster, until SIGTERM or SIGINT; SIGHUP reloads secrets and certificates",
  },
  get: { usage: "get <key>", description: "print the value of a key (byte for byte if the output is a file or pipe)" },
  put: { usage: "put|set <key> [value]", description: 'set a key; the value "-" is read from standard input' },
  append: { usage: "append <key> [value]", description: "append to a value, or create the key" },
  increment: { usage: "increment|incr <key>", description: "add to a counter, and print the sum" },
  touch: { usage: "touch <key> <ttl>", description: "give a key a new TTL, such as 30m, and keep its value" },
  ttl: { usage: "ttl <key>", description: "print the time until a key expires" },
  del: { usage: "del|delete|rm <key>", description: "delete a key" },
  cas: { usage: "cas <key> <expected> [value]", description: "set a key if it has the expected value" },
  list: { usage: "list|ls [prefix]", description: "print the keys with this prefix, and their values" },
  watch: { usage: "watch [prefix]", description: "print each change to keys with this prefix, until Ctrl-C" },
  txn: { usage: "txn [line...]", description: "run an atomic transaction: compare keys, then read and write" },
  lock: { usage: "lock <name> [command...]", description: "run a command while holding a distributed lock" },
  elect: {
    usage: "elect <name> [command...]",
    description: "run a command while this process is the elected leader, which others can observe",
  },
  status: { usage: "status", description: "show what is wrong and what to do, and the state of each node" },
  transfer: {
    usage: "transfer [node]",
    description: "transfer leadership to this node (default: a healthy one)",
  },
  snapshot: { usage: "snapshot [node]", description: "take a snapshot on this node (default: on all nodes)" },
  usage: { usage: "usage [prefix]", description: "show keys and bytes by prefix, and the largest keys" },
  locks: { usage: "locks [prefix]", description: "show who holds each lock, and how many wait" },
  leases: { usage: "leases [action] [operand]", description: "list the leases, or revoke one" },
  queue: {
    usage: "queue [action] [name] [id]",
    description: "show the work queues and their tasks, or steer one",
  },
  export: {
    usage: "export [file]",
    description: "write keys, values and TTLs as JSON lines to a file, or to standard output",
  },
  import: { usage: "import [file]", description: "add the keys of an export from a file, or from standard input" },
  verify: { usage: "verify", description: "compare the replicas' states, and check their files" },
  member: {
    usage: "member <list|add|remove|replace> [node] [successor]",
    description: "list or change the cluster's nodes",
  },
  shards: {
    usage: "shards [status|init|join|leave|move|where] [argument...]",
    description: "show or manage a sharded store",
  },
  user: {
    usage: "user <add|list|remove> [name]",
    description: "manage the cluster's users; add also changes a user",
  },
  backup: {
    usage: "backup <file>",
    description: 'save all groups, or a whole sharded store, to a file while the cluster runs; "-" writes to a pipe',
  },
  restore: {
    usage: "restore <file>",
    description: 'make a new cluster from a backup or a snapshot of etcd, offline; "-" reads standard input',
  },
  lab: {
    usage: "lab [part|test|init|grade|points] [file|folder...]",
    description: "test your own Raft with the suites of MIT 6.824",
  },
  inspect: {
    usage: "inspect <path>",
    description:
      "show the contents of a backup, a file of etcd, or a data, node or group directory, and any corruption",
  },
  bench: {
    usage: "bench",
    description: "benchmark a running cluster; writes keys bench000, bench001, ... and deletes them afterwards",
  },
  completion: { usage: "completion <shell>", description: "print a completion script for bash, zsh or fish" },
};

export type CommandName = keyof typeof SUMMARIES;

/** The headings of the overview, each with its commands. */
const TASKS: Readonly<Record<string, readonly CommandName[]>> = {
  "Run a cluster:": ["cluster", "serve"],
  "Read and write keys:": ["get", "put", "del", "list", "watch", "append", "increment", "cas", "txn", "touch", "ttl"],
  "Coordinate processes:": ["lock", "elect", "locks", "leases", "queue"],
  "Monitor and diagnose:": ["status", "usage", "verify", "inspect", "bench"],
  "Manage a cluster:": ["member", "user", "shards", "transfer", "snapshot"],
  "Back up and move data:": ["backup", "restore", "export", "import"],
  "Learn and test:": ["play", "lab", "check", "sweep"],
  [HELP_HEADING]: ["completion"],
};

export const COMMAND_NAMES: readonly CommandName[] = Object.values(TASKS).flat();

/** Returns a command's name, and then its aliases. */
export function namesOf(name: CommandName): string[] {
  return SUMMARIES[name].usage.replace(/ .*/, "").split("|");
}

/** Adds a command that has no flags and no action yet. */
export function addSummary(program: Command, name: CommandName): Command {
  const { usage, description } = SUMMARIES[name];
  const heading = Object.keys(TASKS).find((task) => TASKS[task]?.includes(name)) as string;
  return program
    .command(usage.replace(/^\S+/, name))
    .aliases(namesOf(name).slice(1))
    .description(description)
    .helpGroup(heading);
}
