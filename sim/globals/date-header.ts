// Sets the Date header of a simulated HTTP response from virtual time. Node would read the real clock and cache the
// header with a real timer, which would fail a run that serves HTTP in memory.

import type { ServerResponse } from "node:http";

import type { Scopes, WrappedCall } from "./scope.js";

/** Serves a call of a response's `writeHead` by simulated code. */
export function writeHeadWithVirtualDate(
  { self, args, proceed }: WrappedCall<ServerResponse>,
  scopes: Scopes,
): unknown {
  if (!self.sendDate || self.headersSent || self.hasHeader("date")) return proceed();

  const date = new Date(scopes.current.timeOfDay()).toUTCString();
  const listAt = args.findIndex(Array.isArray);
  const hasOnlyListedHeaders = listAt >= 0 && self.getHeaderNames().length === 0;
  if (hasOnlyListedHeaders) {
    // After any `setHeader`, Node 20 keeps only the last value of a name that the list repeats, such as Set-Cookie.
    args[listAt] = withDate(args[listAt] as unknown[], date);
  } else {
    self.setHeader("Date", date);
  }
  return proceed();
}

/**
 * Adds the date to a list of headers, unless it has one. The list has either pairs, or alternating names and values.
 */
function withDate(headers: unknown[], date: string): unknown[] {
  const alternating = Array.isArray(headers[0]) ? headers.flat() : headers;
  const names = alternating.filter((_, i) => i % 2 === 0);
  const hasDate = names.some((name) => /^date$/i.test(String(name)));
  return hasDate ? headers : [...alternating, "Date", date];
}
