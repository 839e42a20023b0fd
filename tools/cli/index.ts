// The table of the subcommands of `kvraft`. main.ts uses it to import only the file of the command that was typed.

import { Command } from "commander";

import type { Outside } from "./outside.js";
import { addSummary, COMMAND_NAMES } from "./summaries.js";

type Add = (program: Command, outside: Outside) => void;

/** The commands in each file, and how to load them. */
const FILES: readonly (readonly [commands: string, load: () => Promise<Add>])[] = [
  ["play", async () => (await import("./play.js")).playCommand],
  ["check", async () => (await import("./check.js")).checkCommand],
  ["sweep", async () => (await import("./sweep/sweep.js")).sweepCommand],
  ["cluster", async () => (await import("./cluster/cluster.js")).clusterCommand],
  ["serve", async () => (await import("./cluster/serve.js")).serveCommand],
  [
    "get put set append del delete rm cas increment incr touch ttl",
    async () => (await import("./keys/store.js")).storeCommands,
  ],
  ["list ls watch txn", async () => (await import("./keys/keys.js")).keyCommands],
  ["lock elect", async () => (await import("./keys/lock.js")).lockCommands],
  ["status transfer snapshot", async () => (await import("./cluster/operate.js")).operateCommands],
  ["queue", async () => (await import("./queue/queue.js")).queueCommand],
  ["usage", async () => (await import("./survey/usage.js")).usageCommand],
  ["locks", async () => (await import("./survey/locks.js")).locksCommand],
  ["leases", async () => (await import("./survey/leases.js")).leasesCommand],
  ["export", async () => (await import("./export/export.js")).exportCommand],
  ["import", async () => (await import("./export/import.js")).importCommand],
  ["verify", async () => (await import("./cluster/verify.js")).verifyCommand],
  ["member", async () => (await import("./cluster/member.js")).memberCommand],
  ["shards", async () => (await import("./shards/shards.js")).shardsCommand],
  ["user", async () => (await import("./cluster/user.js")).userCommand],
  ["backup", async () => (await import("./backup/backup.js")).backupCommand],
  ["restore", async () => (await import("./backup/restore.js")).restoreCommand],
  ["lab", async () => (await import("./lab.js")).labCommand],
  ["inspect", async () => (await import("./backup/inspect.js")).inspectCommand],
  ["bench", async () => (await import("./cluster/bench.js")).benchCommand],
  ["completion", loadCompletion],
];

/**
 * Adds only the named command, or all commands if the name is unknown. Loading all of them takes longer than a typical
 * request.
 */
export async function addCommands(program: Command, outside: Outside, name = ""): Promise<void> {
  const own = FILES.filter(([commands]) => commands.split(" ").includes(name));
  const adds = await Promise.all((own.length > 0 ? own : FILES).map(([, load]) => load()));
  for (const add of adds) add(program, own.length > 0 ? { ...outside, called: name } : outside);
}

/**
 * Adds what the command line `argv` needs. The overview, the version and a mistyped command need only the summaries.
 */
export async function addCommandsFor(program: Command, outside: Outside, argv: readonly string[]): Promise<void> {
  const isCommand = (word: string): boolean => FILES.some(([commands]) => commands.split(" ").includes(word));
  const [first, second] = argv;
  if (argv.some(isCommand)) return addCommands(program, outside, first === "help" ? second : first);
  for (const name of COMMAND_NAMES) addSummary(program, name);
}

/** Moves the command to the front, so that its flags may also stand before it: `kvraft --json get k`. */
export function commandFirst(argv: readonly string[]): readonly string[] {
  for (let i = 0; i < argv.length; i++) {
    const word = argv[i] as string;
    if (!word.startsWith("-")) return [word, ...argv.slice(0, i), ...argv.slice(i + 1)];
    if (/^(--|--help|--version|-[^-].*)$/.test(word)) break;
    // The only shared flag without a value is --json.
    if (word !== "--json" && !word.includes("=")) i++;
  }
  return argv;
}

async function loadCompletion(): Promise<Add> {
  const { completionCommand } = await import("./completion.js");
  const everything = new Command();
  return (program, outside) =>
    completionCommand(program, outside, async () => {
      const { called: _, ...others } = outside;
      await addCommands(everything, others);
      return everything.commands;
    });
}
