// The limit on the number of values in a client's request. A node hangs up on a request beyond it (requests.ts), which
// looks like a failure of that node. So a client checks the limit before it sends (end.ts).

import { EncodeError, valuesIn } from "../../runtime/index.js";

/**
 * Maximum decoded values in one client request, keys included. A 16 MiB frame could hold 16 million, which would block
 * the node for seconds. The store's largest request is a `compare` of 10,000 conditions and 20,000 puts. A condition
 * takes five values, and a put with a TTL six. The other 100 are for the request around them.
 */
export const MAX_CLIENT_VALUES = 170_100;

/** Checks the arguments of a request, which take `bytes` when encoded. @throws EncodeError */
export function checkValueCount(args: unknown, bytes: number): void {
  // Each value takes at least one byte.
  const values = bytes > MAX_CLIENT_VALUES ? valuesIn(args, Infinity) : 0;
  if (values <= MAX_CLIENT_VALUES) return;
  throw new EncodeError(
    `the request holds ${values} values, counting keys and elements, but the limit on a request's values is ` +
      `${MAX_CLIENT_VALUES}; split the call, or send its data as one string or Uint8Array`,
  );
}
