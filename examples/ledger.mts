// The ledger of docs/use/state-machines.md in strict TypeScript: the state machine, its test, three nodes and a client.
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { connect, startNode } from "kvraft/server";
import type { StateMachine } from "kvraft/service";
import { checkStateMachine, type Random } from "kvraft/testing";

interface Command {
  readonly type: "deposit" | "withdraw";
  readonly account: string;
  readonly cents: number;
}

type Result = { balance: number } | { error: string };

class Ledger implements StateMachine<Command, Result, string, number> {
  #balances = new Map<string, number>();

  apply({ type, account, cents }: Command): Result {
    const balance = this.query(account) + (type === "deposit" ? cents : -cents);
    if (balance < 0) return { error: "insufficient funds" };
    this.#balances.set(account, balance);
    return { balance };
  }

  query(account: string): number {
    return this.#balances.get(account) ?? 0;
  }

  snapshot(): Uint8Array[] {
    return [Buffer.from(JSON.stringify([...this.#balances]))];
  }

  restore(chunks: Iterable<Uint8Array>): void {
    this.#balances = new Map(JSON.parse(Buffer.concat([...chunks]).toString()));
  }
}

/** A client may send anything, so the parameter is `unknown`. */
function isCommand(command: unknown): command is Command {
  if (typeof command !== "object" || command === null) return false;
  if (!("type" in command && "account" in command && "cents" in command)) return false;

  const { type, account, cents } = command;
  const isAmount = typeof cents === "number" && Number.isSafeInteger(cents) && cents > 0;
  return (type === "deposit" || type === "withdraw") && typeof account === "string" && isAmount;
}

// Test the state machine.
const randomAccount = (random: Random): string => `account ${random.int(1, 3)}`;
const randomCommand = (random: Random): Command => ({
  type: random.next() < 0.5 ? "deposit" : "withdraw",
  account: randomAccount(random),
  cents: random.int(-10, 100),
});
await checkStateMachine({ machine: () => new Ledger(), command: randomCommand, query: randomAccount, isCommand });

// Run it. In production, each node and each client is a process of its own.
const dataDir = await mkdtemp(join(tmpdir(), "kvraft-ledger-"));
const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: 7330 + id }));
const groupSettings = { ledger: { isCommand, isOpen: true } };
const running = await Promise.all(
  nodes.map(({ id }) =>
    startNode({ nodes, myid: id, dataDir, stateMachines: { ledger: new Ledger() }, groupSettings }),
  ),
);

// Call it. The type arguments are those of the command, its result, the query and its answer.
const client = connect("127.0.0.1:7331", { timeoutMs: 30_000 });
const ledger = client.rsm<Command, Result, string, number>("ledger");

assert.deepEqual(await ledger.submit({ type: "deposit", account: "Ada", cents: 100 }), { balance: 100 });
assert.deepEqual(await ledger.submit({ type: "withdraw", account: "Ada", cents: 500 }), {
  error: "insufficient funds",
});
const cents = await ledger.query("Ada");
console.log(`Ada has $${(cents / 100).toFixed(2)}`);

// Without type arguments, a client takes every query, and its answers are `unknown`.
for (const node of running) assert.equal(await node.rsm("ledger").query("Ada"), cents);

await client.close();
await Promise.all(running.map((node) => node.close()));
await rm(dataDir, { recursive: true });
