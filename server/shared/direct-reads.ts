// The owner answers a guest's single read as it does its own: at once, without a read barrier. Such a read needs no
// disk, so it cannot keep the process alive, and does not wait for an exit window.

import { isQuery, KV_SERVICE, type Query } from "../../kvraft/internal.js";
import { RemoteError, type Handler, type Services } from "../../labrpc/internal.js";
import { copyResult, Method, Status, type Reply } from "../../service/internal.js";
import { DEFAULT_GROUP } from "../config/settings.js";
import type { LocalReads } from "../local-reads.js";

const ASK = `${DEFAULT_GROUP}/${KV_SERVICE}.${Method.ask}`;

/** Passes every request that `reads` does not answer on to `services`. */
export function withDirectReads(services: Services, reads: LocalReads, serverId: number): Services {
  const ask: Handler = (args, caller) => {
    const query = onlyQueryOf(args);
    const result = query === undefined ? undefined : reads.answer(query);
    if (result !== undefined) return [Status.ok, serverId, [copyResult(result)]] satisfies Reply;
    const handler = services.accept(ASK);
    if (handler instanceof RemoteError) throw handler;
    return handler(args, caller);
  };
  return { accept: (method) => (method === ASK ? ask : services.accept(method)) };
}

function onlyQueryOf(args: unknown): Query | undefined {
  const queries: unknown = Array.isArray(args) && args[0];
  return Array.isArray(queries) && queries.length === 1 && isQuery(queries[0]) ? (queries[0] as Query) : undefined;
}
