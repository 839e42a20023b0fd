// A fast path for the reads of a shared store. The owner answers a guest's small read as it does its own: without a
// read barrier. Such a read needs no disk, so it cannot keep the owner's process alive, and is exempt from the pauses
// in which that process may exit (exit-window.ts).

import { isQuery, KV_SERVICE, type Query } from "../../../kvraft/internal.js";
import { RemoteError, type Handler, type Services } from "../../../labrpc/internal.js";
import { copyResult, firstResults, Method, Status, type Reply } from "../../../service/internal.js";
import { DEFAULT_GROUP } from "../../config/settings.js";
import type { LocalReads } from "../local-reads.js";

const ASK = `${DEFAULT_GROUP}/${KV_SERVICE}.${Method.ask}`;
/** This many gets fit well into one time slice of `LocalReads`. */
export const MAX_DIRECT_GETS = 128;

/** Passes every request that `reads` does not answer on to `services`. */
export function withDirectReads(services: Services, reads: LocalReads, serverId: number): Services {
  const ask: Handler = (args, caller) => {
    const queries: unknown = Array.isArray(args) && args[0];
    const reply = isSmall(queries) ? replyTo(queries, reads, serverId) : undefined;
    if (reply !== undefined) return reply;
    const handler = services.accept(ASK);
    if (handler instanceof RemoteError) throw handler;
    return handler(args, caller);
  };
  return { accept: (method) => (method === ASK ? ask : services.accept(method)) };
}

/** Accepts one query of any kind, or a short list of gets. */
function isSmall(queries: unknown): queries is Query[] {
  if (!Array.isArray(queries) || queries.length > MAX_DIRECT_GETS) return false;
  return queries.every((query) => (queries.length === 1 || typeof query === "string") && isQuery(query));
}

/** If the time slice ends or the reply is full, the guest resends the remaining queries. */
function replyTo(queries: readonly Query[], reads: LocalReads, serverId: number): Reply | undefined {
  let answered = 0;
  let isRefused = false;
  const results = firstResults(
    queries,
    (query) => {
      const result = reads.answer(query);
      if (result === undefined) {
        isRefused = true;
      } else {
        answered++;
      }
      return copyResult(result ?? null);
    },
    () => isRefused,
  );
  return answered === 0 ? undefined : [Status.ok, serverId, results.slice(0, answered)];
}
