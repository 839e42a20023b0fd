import { decode, encode } from "../runtime/index.js";
import { RemoteError, type CallHint, type ClientEnd, type Server } from "../labrpc/index.js";
import { StoppedError } from "../service/index.js";
import { RefusedError, type TcpEnd } from "../transport/index.js";

/** An end to a server in this process. */
export function localEnd(server: Server): ClientEnd {
  const call = async <Reply>(method: string, args: unknown): Promise<Reply | null> => {
    const handler = server.accept(method);
    if (handler instanceof RemoteError) throw handler;
    try {
      // A copy, because an answer may be a part of the state. The handlers of services keep nothing of their arguments.
      return decode(encode(await handler(args), "the reply")) as Reply;
    } catch (cause) {
      throw new RemoteError("HANDLER_FAILED", `the handler of "${method}" failed: ${String(cause)}`, { cause });
    }
  };
  return { call, about: () => ({ name: "this node", trouble: null }) };
}

/**
 * Why trying again will not help a caller: it has no connection, and most of the nodes refuse it. A new error each time, for
 * it will say what became of a write. Null where trying again may help.
 */
export function refusalOf(nodes: Iterable<TcpEnd>): RefusedError | null {
  const errors = Array.from(nodes, (node) => node.state().error);
  const refusals = errors.filter((error) => error instanceof RefusedError && error.reason !== "busy");
  const [first] = refusals as RefusedError[];
  if (first === undefined || errors.includes(null) || 2 * refusals.length <= errors.length) return null;
  return new RefusedError(first.reason, first.message);
}

/** An end whose calls fail, instead of being tried again for ever, once `hopeless` says why they are in vain. */
export function unlessHopeless(end: ClientEnd, hopeless: () => Error | null): ClientEnd {
  const check = <Reply>(reply: Reply | null): Reply | null => {
    const reason = reply === null ? hopeless() : null;
    if (reason !== null) throw reason;
    return reply;
  };
  return {
    ...end,
    call: <Reply>(method: string, args: unknown, hint?: CallHint) => end.call<Reply>(method, args, hint).then(check),
  };
}

/** An end for a client that goes with its owner: after that its calls fail, instead of being tried again for ever. */
export function untilClosed(end: ClientEnd, owner: { readonly name: string; readonly isClosed: boolean }): ClientEnd {
  return {
    ...end,
    call: (method, args, hint) => {
      if (!owner.isClosed) return end.call(method, args, hint);
      return Promise.reject(new StoppedError(`${owner.name} was closed before this call had its answer`));
    },
  };
}
