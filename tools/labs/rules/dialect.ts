// The message format of one student's Raft. The lab tester's rule tests (rule.ts) are written in the Raft paper's
// format, and translate through this dialect, which calibrate.ts learns.

import { isDeepStrictEqual } from "node:util";

import type { Entry, Fields, Reply, Request, Rpc } from "./messages.js";
import type { Names } from "./names.js";
import type { Outgoing } from "./replica.js";

export type IndexField = "lastLogIndex" | "prevLogIndex" | "leaderCommit" | "lastIncludedIndex";

/** How a solution writes one of the paper's indexes. */
export interface IndexFormat {
  /** Added to the paper's index: -1 if the solution counts from 0. */
  readonly shift: number;
  /** The value for "no entry", and the term that goes with it. The paper has 0 for both. */
  readonly none: number;
  readonly noTerm: number;
}

/** What the calibration has learned about a solution's messages, beyond their names. */
export interface Format {
  /** One request of each RPC. A scripted request copies the fields that the solution has added. */
  readonly samples: Readonly<Partial<Record<Rpc | "LogEntry", Fields | undefined>>>;
  readonly indexes: Readonly<Partial<Record<IndexField, IndexFormat>>>;
  /** The added fields of an entry that hold its index, each with its shift. */
  readonly entryIndexes: Readonly<Record<string, number>>;
  /** The added fields by which a pre-vote differs from a vote, with the pre-vote's values. */
  readonly preVoteMarks: Fields;
}

export const PAPER_FORMAT: Format = { samples: {}, indexes: {}, entryIndexes: {}, preVoteMarks: {} };

const TERM_FIELDS: Readonly<Record<string, string>> = { lastLogIndex: "lastLogTerm", prevLogIndex: "prevLogTerm" };

const FLAGS = { RequestVote: "voteGranted", AppendEntries: "success", InstallSnapshot: null } as const;

/** The values of the fields that a solution of 2A may lack. */
const EMPTY_LOG = {
  RequestVote: { lastLogIndex: 0, lastLogTerm: 0 },
  AppendEntries: { prevLogIndex: 0, prevLogTerm: 0, entries: [], leaderCommit: 0 },
  InstallSnapshot: {},
};

/** Converts between the paper's messages and a solution's. Reading throws Unreadable if a field is missing. */
export class Dialect {
  readonly names: Names;
  readonly #format: Format;

  constructor(names: Names, format: Format) {
    this.names = names;
    this.#format = format;
  }

  /** Returns null for an RPC that the solution has added. */
  read({ method, args }: Pick<Outgoing, "method" | "args">): Request | null {
    const rpc = this.names.rpcOf(method);
    if (rpc === undefined) return null;
    const fields: Record<string, unknown> = { rpc, ...this.names.read(`${rpc}Args`, args) };
    for (const [field, { shift, none, noTerm }] of Object.entries(this.#format.indexes)) {
      if (!(field in fields)) continue;
      const termField = TERM_FIELDS[field];
      const isNone = fields[field] === none;
      fields[field] = isNone ? 0 : (fields[field] as number) - shift;
      // The term that goes with "no entry" is translated too.
      if (isNone && termField !== undefined && fields[termField] === noTerm) fields[termField] = 0;
    }
    const { entries } = fields;
    if (Array.isArray(entries)) fields["entries"] = entries.map((entry) => this.names.read("LogEntry", entry));
    return { ...EMPTY_LOG[rpc], ...fields } as unknown as Request;
  }

  write(request: Request): Fields {
    const fields: Record<string, unknown> = { ...request };
    for (const [field, { shift, none, noTerm }] of Object.entries(this.#format.indexes)) {
      if (!(field in fields)) continue;
      const termField = TERM_FIELDS[field];
      const isNone = fields[field] === 0;
      fields[field] = isNone ? none : (fields[field] as number) + shift;
      if (isNone && termField !== undefined && fields[termField] === 0) fields[termField] = noTerm;
    }
    if (request.rpc === "AppendEntries") {
      fields["entries"] = request.entries.map((entry, i) => this.#writeEntry(entry, request.prevLogIndex + 1 + i));
    }
    return this.names.write(`${request.rpc}Args`, fields, this.#format.samples[request.rpc]);
  }

  readReply(rpc: Rpc, wire: Fields): Reply {
    const fields = this.names.read(`${rpc}Reply`, wire);
    const flag = FLAGS[rpc];
    return { term: fields["term"] as number, isAccepted: flag === null || fields[flag] === true };
  }

  /** Returns a copy of a reply with another term and outcome. */
  changeReply(rpc: Rpc, wire: Fields, { term, isAccepted }: Reply): Fields {
    return this.names.write(`${rpc}Reply`, { term, voteGranted: isAccepted, success: isAccepted }, wire);
  }

  /**
   * Whether a RequestVote is a pre-vote: it has the solution's flag for that, or a term that its sender has not
   * reached.
   */
  isPreVote({ args, state }: Outgoing, request: Request): boolean {
    const marks = Object.entries(this.#format.preVoteMarks);
    return request.term > state.term || marks.some(([name, value]) => isDeepStrictEqual(args[name], value));
  }

  /** Returns a line for the report if the solution's indexes differ from those that the report shows. */
  describeShifts(): string[] {
    const shifts = Object.entries(this.#format.indexes)
      .filter(([, { shift }]) => shift !== 0)
      .map(([field, { shift }]) => `${field} is 1 ${shift < 0 ? "lower" : "higher"}`);
    return shifts.length === 0 ? [] : [`Indexes start at 1 here. In your messages, ${shifts.join(", and ")}.`];
  }

  #writeEntry(entry: Entry, index: number): Fields {
    const indexes = Object.entries(this.#format.entryIndexes).map(([name, shift]) => [name, index + shift] as const);
    return {
      ...this.names.write("LogEntry", { ...entry }, this.#format.samples.LogEntry),
      ...Object.fromEntries(indexes),
    };
  }
}
