// Formats messages for the lab tester's failure reports. kvraft's own ("shipped") Raft and store send tuples, which a
// report shows with the names of their fields.

import { isWriteOp, OpKind, type WriteOp } from "../../../kvraft/internal.js";
import type { ObservedCall, RemoteError } from "../../../labrpc/internal.js";
import { WIRE, type Reply, type Request } from "../../../raft/internal.js";
import { decode } from "../../../runtime/index.js";
import { decodeResult, Method, NO_SESSION, Status } from "../../../service/internal.js";
import { nameOf, replyOf } from "../journal/facts.js";

type Call = Pick<ObservedCall, "method" | "request">;

/**
 * The method already says the type, and the counters `seq` and `readContext` would make equal heartbeats look
 * different.
 */
const HIDDEN_FIELDS: ReadonlySet<string> = new Set(["type", "seq", "readContext"]);

/** Returns a call's arguments for display. */
export function shownArgs(call: Call): unknown {
  const args = decode(call.request);
  return clerkRequest(call, args) ?? withNames(call, args, (type) => WIRE.decodeRequest(type, args));
}

/** Returns a call's reply for display, or the error of its handler. */
export function shownReply(call: Call, encoded: Uint8Array | RemoteError): unknown {
  return namedReply(call, replyOf(encoded));
}

/** Returns a decoded reply for display. */
export function namedReply(call: Call, reply: unknown): unknown {
  if (clerkRequest(call, decode(call.request)) !== null) return storeReply(reply);
  return withNames(call, reply, (type) => WIRE.decodeReply(type, reply));
}

function withNames(call: Call, value: unknown, parse: (type: Request["type"]) => Request | Reply): unknown {
  const type = WIRE.methods.get(nameOf(call));
  if (type === undefined || !call.method.startsWith("Raft.") || !Array.isArray(value)) return value;
  try {
    return Object.fromEntries(Object.entries(parse(type)).filter(([name]) => !HIDDEN_FIELDS.has(name)));
  } catch {
    // A student's Raft may send tuples of its own.
    return value;
  }
}

/** Names a request of the shipped Clerk in the words of the lab. Returns null for any other, such as a student's. */
function clerkRequest(call: Call, args: unknown): object | null {
  if (!Array.isArray(args)) return null;
  const method = nameOf(call);
  const [first, token, requestId, commands] = args as unknown[];
  if (method === Method.register && typeof first === "string") return { op: "get a client id" };
  if (method === Method.endSession && typeof token === "string") {
    return first === NO_SESSION[0] ? { op: "probe for the leader" } : { clientId: first };
  }
  if (method === Method.ask && Array.isArray(first)) {
    return inline(first.map((query: unknown) => (typeof query === "string" ? { op: "get", key: query } : { query })));
  }
  if (method !== Method.request || typeof token !== "string" || !Array.isArray(commands)) return null;
  const ops = commands.map((command: unknown) => (isWriteOp(command) ? namedWrite(command as WriteOp) : { command }));
  return { clientId: first, requestId, ...inline(ops) };
}

/** A lab's clerk makes one call at a time, so most batches have one operation. */
function inline(ops: readonly object[]): object {
  return ops.length === 1 ? ops[0]! : { ops };
}

function namedWrite([kind, ...args]: WriteOp): object {
  const op = nameIn(OpKind, kind);
  const [key, value, version] = args;
  if (kind === OpKind.putIf) return { op: "put", key, version, value };
  return kind === OpKind.put || kind === OpKind.append ? { op, key, value } : { op, args };
}

function storeReply(reply: unknown): unknown {
  if (!Array.isArray(reply)) return reply;
  const [code, , body] = reply as unknown[];
  const status = nameIn(Status, code);
  if (status === undefined) return reply;
  if (code === Status.ok && Array.isArray(body)) return { status, results: body.map(decodeResult) };
  if (code === Status.notLeader) return { status, leader: body };
  return body === undefined ? { status } : { status, why: body };
}

function nameIn(codes: Readonly<Record<string, number>>, code: unknown): string | undefined {
  return Object.keys(codes).find((name) => codes[name] === code);
}
