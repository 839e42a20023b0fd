// Serves one RPC: runs its handler, and encodes the reply or turns a failure into a `RemoteError`. The simulated
// network and the TCP transport share these functions and the checks of a request, so that both behave alike. The
// handlers of a key/value server are in service/server/handlers.ts.

import { checkOptions, encode } from "../runtime/index.js";
import { RemoteError } from "./errors.js";
import type { Server } from "./server.js";
import type { Caller, Handler, LongPoll } from "./types.js";

/** An error quotes at most this many characters of a bad method name. */
const MAX_QUOTED_LENGTH = 100;

/**
 * Looks up the handler of "Service.Method", or returns an error if there is none. `Server` implements it.
 * @inline
 */
export type Services = Pick<Server, "accept">;

/**
 * Encodes the arguments of a call.
 * @throws EncodeError if they cannot be encoded; RemoteError if `method` is not "Service.Method".
 */
export function encodeRequest(method: string, args: unknown): Uint8Array {
  const bytes = encode(args, "args");
  checkMethod(method);
  return bytes;
}

/** @throws RemoteError if `method` does not have the form "Service.Method". */
export function checkMethod(method: unknown): asserts method is string {
  const dot = typeof method === "string" ? method.lastIndexOf(".") : -1;
  if (dot >= 1 && dot < (method as string).length - 1) return;
  const found = typeof method === "string" ? `"${method.slice(0, MAX_QUOTED_LENGTH)}"` : typeof method;
  throw new RemoteError("BAD_METHOD", `a method name must have the form "Service.Method", not ${found}`);
}

/**
 * Checks the third argument of `ClientEnd.call`, which may be a scheduling hint ("urgent" or a `LongPoll`). It refuses
 * options in its place: an RPC has no timeout or signal of its own, so they would have no effect.
 */
export function checkHint(hint: unknown): void {
  if (hint === undefined || hint === null || hint === "urgent") return;
  const isLongPoll = Boolean((hint as Partial<LongPoll>).setQueued);
  if (isLongPoll) return;

  // Anything else is probably an options object, such as `{ timeoutMs }`. `checkOptions` reports each option that is
  // not in the given list, and `call` has none.
  checkOptions("call", hint, []);
}

type Respond = (reply: Uint8Array | RemoteError) => void;

/**
 * Looks up the handler of one request, and runs it. `respond` gets the encoded reply or the error for the caller:
 * synchronously, or later if the handler returns a promise. Returns true in the latter case. `server` is the server's
 * name, for error messages.
 */
export function serve(
  services: Services,
  method: string,
  args: unknown,
  server: string,
  respond: Respond,
  caller?: Caller,
): boolean {
  const handlerOrError = services.accept(method);
  if (handlerOrError instanceof RemoteError) {
    respond(handlerOrError);
    return false;
  }
  return carryOut(handlerOrError, method, args, server, respond, caller);
}

/**
 * Runs a handler, and passes its encoded reply or its failure to `respond`. Returns true if the handler is
 * asynchronous. This is the second half of `serve`. The TCP transport calls it directly, because it looks up handlers
 * itself.
 */
export function carryOut(
  handler: Handler,
  method: string,
  args: unknown,
  server: string,
  respond: Respond,
  caller?: Caller,
): boolean {
  let reply: Uint8Array | RemoteError;
  try {
    const result: unknown = handler(args, caller);
    if (isThenable(result)) {
      respondLater(result, method, server, respond);
      return true;
    }
    reply = encodeReply(method, server, result);
  } catch (error) {
    reply = failure(method, server, error);
  }
  respond(reply);
  return false;
}

/**
 * Responds once the handler's promise settles. It uses callbacks, because an async function costs three more promises.
 */
function respondLater(result: PromiseLike<unknown>, method: string, server: string, respond: Respond): void {
  Promise.resolve(result).then(
    (reply) => respond(encodeReply(method, server, reply)),
    (error: unknown) => respond(failure(method, server, error)),
  );
}

function failure(method: string, server: string, cause: unknown): RemoteError {
  const what = cause instanceof Error ? `${cause.name}: ${cause.message}` : `it threw a ${typeof cause}`;
  const message = `the handler of "${method}" on server "${server}" failed: ${what}`;
  return new RemoteError("HANDLER_FAILED", message, { cause });
}

function encodeReply(method: string, server: string, reply: unknown): Uint8Array | RemoteError {
  // A caller would take null for a lost message.
  if (reply === null || reply === undefined) {
    const advice = "return an object, or {} for an empty reply";
    const message = `the handler of "${method}" on server "${server}" returned ${String(reply)}; ${advice}`;
    return new RemoteError("BAD_REPLY", message);
  }

  try {
    return encode(reply, "reply");
  } catch (cause) {
    const message = `the handler of "${method}" on server "${server}" returned a value that cannot be encoded: `;
    return new RemoteError("BAD_REPLY", message + (cause as Error).message, { cause });
  }
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === "object" && value !== null && typeof (value as { then?: unknown }).then === "function";
}
