// Maps the Raft paper's names to those in a student's messages, for the lab tester's rule tests (rule.ts). A student
// declares the names that differ by exporting `paperNames`.

import type { Service } from "../../../labrpc/internal.js";
import type { PaperNames } from "../contract.js";
import { LabError } from "../lab.js";
import type { Fields, Rpc } from "./messages.js";

/** The tests cannot read or write this solution's messages, so they skip. The message is the notice for the student. */
export class Unreadable extends Error {}

/** How much of Raft a solution must have for a test. Each level includes those before it. */
export type Level = "elections" | "log" | "snapshots";

export type Message = `${Rpc}Args` | `${Rpc}Reply` | "LogEntry";

const KINDS = {
  number: (value: unknown) => typeof value === "number",
  boolean: (value: unknown) => typeof value === "boolean",
  array: (value: unknown) => Array.isArray(value),
  Uint8Array: (value: unknown) => value instanceof Uint8Array,
  value: (value: unknown) => value !== undefined,
};

const FIELDS: Readonly<Record<Message, Readonly<Record<string, keyof typeof KINDS>>>> = {
  RequestVoteArgs: { term: "number", candidateId: "number", lastLogIndex: "number", lastLogTerm: "number" },
  RequestVoteReply: { term: "number", voteGranted: "boolean" },
  AppendEntriesArgs: {
    term: "number",
    leaderId: "number",
    prevLogIndex: "number",
    prevLogTerm: "number",
    entries: "array",
    leaderCommit: "number",
  },
  AppendEntriesReply: { term: "number", success: "boolean" },
  InstallSnapshotArgs: {
    term: "number",
    leaderId: "number",
    lastIncludedIndex: "number",
    lastIncludedTerm: "number",
    data: "Uint8Array",
  },
  InstallSnapshotReply: { term: "number" },
  LogEntry: { term: "number", command: "value" },
};

export const RPCS: readonly Rpc[] = ["RequestVote", "AppendEntries", "InstallSnapshot"];

const PAPER_NAMES: ReadonlySet<string> = new Set([
  ...RPCS,
  ...Object.entries(FIELDS).flatMap(([message, fields]) =>
    Object.keys(fields).flatMap((field) => [field, `${message}.${field}`]),
  ),
]);

/** A solution of 2A alone need not have these yet. */
const LOG_FIELDS = new Set(["lastLogIndex", "lastLogTerm", "prevLogIndex", "prevLogTerm", "entries", "leaderCommit"]);

/** Translates between the paper's names of RPCs and fields, and a solution's. */
export class Names {
  readonly level: Level;
  /** The RPCs that the tests of this level use. */
  readonly rpcs: readonly Rpc[];
  readonly #service: string;
  readonly #own: PaperNames;

  /** @throws Unreadable if a handler is missing; LabError if `own` has a name that the paper lacks. */
  constructor(service: Service, own: PaperNames, level: Level) {
    this.level = level;
    this.rpcs = level === "snapshots" ? RPCS : RPCS.slice(0, 2);
    this.#service = service.name;
    this.#own = own;
    for (const [paper, name] of Object.entries(own)) {
      if (!PAPER_NAMES.has(paper)) {
        throw new LabError(`paperNames has the key "${paper}", which the paper lacks; write { paperName: "yourName" }`);
      }
      if (typeof name !== "string") throw new LabError(`paperNames.${paper} must be a string, not ${String(name)}`);
    }
    const missing = this.rpcs.find((rpc) => !service.handlers.has(own[rpc] ?? rpc));
    if (missing === undefined) return;
    const found = [...service.handlers.keys()].join(", ") || "none";
    throw unmapped(`your service has no RPC ${own[missing] ?? missing} (it has ${found})`, missing);
  }

  methodOf(rpc: Rpc): string {
    return `${this.#service}.${this.#own[rpc] ?? rpc}`;
  }

  rpcOf(method: string): Rpc | undefined {
    return this.rpcs.find((rpc) => this.methodOf(rpc) === method);
  }

  nameOf(message: Message, field: string): string {
    return this.#own[`${message}.${field}`] ?? this.#own[field] ?? field;
  }

  /** Returns the paper's fields of a message. @throws Unreadable if one that this level needs is missing. */
  read(message: Message, wire: unknown): Fields {
    const fields: Record<string, unknown> = {};
    for (const [field, kind] of Object.entries(FIELDS[message])) {
      const value = (wire as Fields | null | undefined)?.[this.nameOf(message, field)];
      if (KINDS[kind](value)) {
        fields[field] = value;
      } else if (!this.#isOptional(message, field)) {
        throw this.missing(message, field);
      }
    }
    return fields;
  }

  /**
   * Returns a copy of `sample`, a message that the solution has sent, with these values. Without a sample, it returns
   * the paper's fields alone.
   */
  write(message: Message, values: Fields, sample?: Fields): Fields {
    const wire = { ...sample };
    for (const field of Object.keys(FIELDS[message])) {
      const name = this.nameOf(message, field);
      if (field in values && (sample === undefined || name in sample)) wire[name] = values[field];
    }
    return wire;
  }

  /** Returns the names of the fields that the solution has added to a message. */
  extrasOf(message: Message, wire: Fields): string[] {
    const known = Object.keys(FIELDS[message]).map((field) => this.nameOf(message, field));
    return Object.keys(wire).filter((name) => !known.includes(name));
  }

  missing(message: Message, field: string): Unreadable {
    return unmapped(`your ${message} has no ${FIELDS[message][field]} named ${this.nameOf(message, field)}`, field);
  }

  #isOptional(message: Message, field: string): boolean {
    // The labs' followers never redirect a client, so they do not need to know their leader.
    if (field === "leaderId") return true;
    return this.level === "elections" && (message === "LogEntry" || LOG_FIELDS.has(field));
  }
}

export function unmapped(problem: string, paperName: string): Unreadable {
  return new Unreadable(
    `${problem}. If it has another name, add to raft.ts: export const paperNames = { ${paperName}: "yourName" };`,
  );
}
