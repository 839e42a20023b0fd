// Converts the payload of an RPC to the compact form in which a recorded run stores it (`MESSAGE_FIELDS` in format.ts).

import type { Query, WriteOp } from "../../kvraft/internal.js";
import { RequestArgsAt, type Result, type Slot } from "../../service/internal.js";
import { assert } from "../../runtime/index.js";
import { EntryType, makeEntry, unpackMembers, type Entry } from "../../raft/internal.js";
import { MESSAGE_FIELDS, MESSAGE_KINDS, type MessageKind } from "./format.js";
import { describeMemberList, type Interner } from "./interner.js";
import { describeData } from "../describe.js";
import { describeAnswers, describeQueries, describeRequest, LONGEST_VALUE } from "./describe.js";

const KINDS = new Map<string, number>(MESSAGE_KINDS.map((name, number) => [name, number]));
/** The RPC methods for appends without entries. */
const HEARTBEATS: Readonly<Record<string, string>> = { Raft: "AppendEntries", Paxos: "Accept" };
const SERVICES = new Set(["Raft", "Paxos", "KVServer"]);

/** Returns the kind number of a "Service.Method" call, or of its reply. The product's messages are sent as arrays. */
export function messageKind(method: string, isReply: boolean, payload: unknown): number {
  const dot = method.lastIndexOf(".");
  const service = method.slice(0, dot);
  const name = SERVICES.has(service) && Array.isArray(payload) ? method.slice(dot + 1) : "other";
  const kind = (KINDS.get(name === "Heartbeat" ? (HEARTBEATS[service] ?? name) : name) ?? KINDS.get("other")) as number;
  return isReply ? kind + 1 : kind;
}

/** Returns a message's fields in compact form: entries as numbers, operations and results as text, bytes as a count. */
export function messageContent(kind: number, method: string, payload: unknown, interner: Interner): readonly unknown[] {
  const name = MESSAGE_KINDS[kind] as MessageKind;
  const fields: readonly string[] = MESSAGE_FIELDS[name];
  if (!Array.isArray(payload) || fields[0] === "content") {
    return [interner.text(describeData(payload, LONGEST_VALUE)), interner.text(method)];
  }
  // A snapshot chunk is a nested array in the reply. The checksum after it is left out, because the chunk's length
  // varies.
  const chunkAt = 3;
  const parts: readonly unknown[] =
    name === "Learn reply" ? [...payload.slice(0, chunkAt), ...((payload[chunkAt] as unknown[]) ?? [])] : payload;
  // The page shows only some fields of the service's own messages.
  const isWhole = fields[0] === "status" || name === "Ask" || name === "Rules" || parts.length <= fields.length;
  assert(isWhole, () => `${name} has ${parts.length} parts; name all in MESSAGE_FIELDS`);
  return parts.slice(0, fields.length).map((part: unknown, i) => {
    switch (fields[i]) {
      case "entries":
        return entryNumbers(part as readonly unknown[], interner);
      case "votes":
        return voteNumbers(part as readonly unknown[], interner);
      case "memberList":
      case "leaderMember":
        return part === undefined || part === null ? null : describeMemberList(unpackMembers(part));
      case "bytes":
        return (part as Uint8Array).length;
      case "operations":
        if (name === "Ask") return interner.text(describeQueries(part as readonly Query[]));
        return interner.text(
          describeRequest(
            payload[RequestArgsAt.session] as number,
            payload[RequestArgsAt.firstSeq] as number,
            part as Slot<WriteOp>[],
          ),
        );
      case "results":
        // These two replies hold no results of the store, but a cluster version or the number of a new session.
        if (name === "Rules reply" && Array.isArray(part)) {
          const [, clusterVersion] = part as unknown[];
          return interner.text(`up to cluster version ${String(clusterVersion)}`);
        }
        if (name === "Register reply" && Array.isArray(part)) return interner.text(`session ${String(part[0])}`);
        return interner.text(describeBody(part));
      default:
        return part;
    }
  });
}

/** Entries are sent as a flat array: term, type, bytes, and so on. */
function entryNumbers(flat: readonly unknown[], interner: Interner): number[] {
  const numbers: number[] = [];
  for (let i = 0; i + 2 < flat.length; i += 3) numbers.push(interner.entry(entryAt(flat, i)));
  return numbers;
}

/** Votes are sent as a flat array too, with instance and ballot before each entry. */
function voteNumbers(flat: readonly unknown[], interner: Interner): number[] {
  const numbers: number[] = [];
  for (let i = 0; i + 4 < flat.length; i += 5) {
    numbers.push(flat[i] as number, flat[i + 1] as number, interner.entry(entryAt(flat, i + 2)));
  }
  return numbers;
}

function entryAt(flat: readonly unknown[], at: number): Entry {
  return makeEntry(flat[at] as number, flat[at + 1] as EntryType, flat[at + 2] as Uint8Array);
}

/** Describes a reply's body. Depending on the status, it holds the results, the leader's number, or nothing. */
function describeBody(body: unknown): string {
  if (Array.isArray(body)) return describeAnswers(body as readonly Result[]);
  if (typeof body === "number") return `ask S${body}`;
  return body === null ? "leader not known" : "";
}
