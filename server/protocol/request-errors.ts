// Classifies the client requests that a node does not serve, for the metric `kvraft_request_errors_total`.

import type { Services } from "../../labrpc/internal.js";
import { Status, type Reply } from "../../service/internal.js";

const REASON_OF = {
  [Status.notLeader]: "not_leader",
  [Status.expired]: "session_expired",
  [Status.retry]: "retry",
  [Status.stopped]: "stopped",
  [Status.refused]: "refused",
  [Status.denied]: "denied",
} as const satisfies Record<Exclude<Reply[0], typeof Status.ok>, string>;

/** Why a node did not serve a request. "failed" means that the handler threw, as it does for a malformed request. */
export const ERROR_REASONS = [...Object.values(REASON_OF), "failed"] as const;
export type ErrorReason = (typeof ERROR_REASONS)[number];

/** Matches the routes of writes and reads, such as "kv/KVServer.Request". Only their replies begin with a `Status`. */
const READ_OR_WRITE = /^([^/]+)\/\w+\.(?:Request|Ask)$/;

/** Wraps a node's services for clients, and calls `report` for each read or write request that is not served. */
export function reportingErrors(services: Services, report: (group: string, reason: ErrorReason) => void): Services {
  return {
    accept: (route) => {
      const handler = services.accept(route);
      const [, group] = READ_OR_WRITE.exec(route) ?? [];
      if (group === undefined || typeof handler !== "function") return handler;
      return async (args: unknown, caller) => {
        try {
          const reply = (await handler(args, caller)) as Reply;
          if (reply[0] !== Status.ok) report(group, REASON_OF[reply[0]]);
          return reply;
        } catch (error) {
          report(group, "failed");
          throw error;
        }
      };
    },
  };
}
