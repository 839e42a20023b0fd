// Helpers for the RPC endpoints ("ends") that clients call: an endpoint for a server in the same process, and wrappers
// that make a call fail if retrying cannot help. A plain endpoint resolves to null then, which its client retries.

import { RemoteError, type CallHint, type ClientEnd, type Server } from "../../labrpc/internal.js";
import { copyResult, decodeResult, StoppedError } from "../../service/internal.js";
import { RefusedError, type TcpEnd } from "../../transport/index.js";

/** Returns an RPC endpoint that calls a server in this process. */
export function localEnd(server: Server): ClientEnd {
  const call = async <Reply>(method: string, args: unknown): Promise<Reply | null> => {
    const handler = server.accept(method);
    if (handler instanceof RemoteError) throw handler;
    try {
      // Copy the reply, because it may alias the state. The arguments need no copy, because handlers do not retain
      // them.
      return decodeResult(copyResult(await handler(args))) as Reply;
    } catch (cause) {
      throw new RemoteError("HANDLER_FAILED", `the handler of "${method}" failed: ${String(cause)}`, { cause });
    }
  };
  return { call, about: () => ({ name: "this node", trouble: null }) };
}

/**
 * Returns a RefusedError if the caller has no connection and most nodes refuse it, so that retrying cannot help;
 * otherwise null. Each call creates a new error, because the client records on it whether a write may have been
 * applied.
 */
export function refusalOf(nodes: Iterable<TcpEnd>): RefusedError | null {
  const errors = Array.from(nodes, (node) => node.state().error);
  const refusals = errors.filter((error) => error instanceof RefusedError && error.reason !== "busy");
  const [first] = refusals as RefusedError[];
  if (first === undefined || errors.includes(null) || 2 * refusals.length <= errors.length) return null;
  return new RefusedError(first.reason, first.message, first.detail);
}

/**
 * Wraps an end so that a call without a reply throws the error from `fatalError`, if there is one, instead of being
 * retried.
 */
export function withFailFast(end: ClientEnd, fatalError: () => Error | null): ClientEnd {
  const check = <Reply>(reply: Reply | null): Reply | null => {
    const reason = reply === null ? fatalError() : null;
    if (reason !== null) throw reason;
    return reply;
  };
  return {
    ...end,
    call: <Reply>(method: string, args: unknown, hint?: CallHint) => end.call<Reply>(method, args, hint).then(check),
  };
}

/**
 * Wraps an end so that its calls fail once `owner`, the node or store that it belongs to, is closed, instead of being
 * retried forever.
 */
export function untilClosed(end: ClientEnd, owner: { readonly name: string; readonly isClosed: boolean }): ClientEnd {
  return {
    ...end,
    call: (method, args, hint) => {
      if (!owner.isClosed) return end.call(method, args, hint);
      return Promise.reject(new StoppedError(`${owner.name} was closed before this call completed`));
    },
  };
}
