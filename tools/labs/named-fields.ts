// The shipped Raft sends tuples. A failure's report shows them with the names of their fields.

import type { ObservedCall, RemoteError } from "../../labrpc/internal.js";
import { WIRE, type Reply, type Request } from "../../raft/internal.js";
import { decode } from "../../runtime/index.js";
import { nameOf } from "./facts.js";
import { replyOf } from "./recording.js";

/** The method already says the type, and the counters would make equal heartbeats look different. */
const HIDDEN_FIELDS: ReadonlySet<string> = new Set(["type", "seq", "readContext"]);

/** Returns a call's arguments for display. */
export function shownArgs(call: ObservedCall): unknown {
  const args = decode(call.request);
  return withNames(call, args, (type) => WIRE.decodeRequest(type, args));
}

/** Returns a call's reply for display, or the error of its handler. */
export function shownReply(call: ObservedCall, encoded: Uint8Array | RemoteError): unknown {
  const reply = replyOf(encoded);
  return withNames(call, reply, (type) => WIRE.decodeReply(type, reply));
}

function withNames(call: ObservedCall, value: unknown, parse: (type: Request["type"]) => Request | Reply): unknown {
  const type = WIRE.methods.get(nameOf(call));
  if (type === undefined || !call.method.startsWith("Raft.") || !Array.isArray(value)) return value;
  try {
    return Object.fromEntries(Object.entries(parse(type)).filter(([name]) => !HIDDEN_FIELDS.has(name)));
  } catch {
    // A student's Raft may send tuples of its own.
    return value;
  }
}
