// Lets the lab tester's journal observe the applyCh of a Raft that runs under a student's service.

import type { ApplyMsg } from "../../../consensus/index.js";
import { Channel } from "../channel.js";
import type { Raft } from "../contract.js";
import type { Lab } from "../lab.js";

/** Tells the journal what a server's Raft applies while `isCurrent`. The service, not the test, consumes `applyCh`. */
export function journalApplied(
  lab: Pick<Lab, "journal">,
  server: number,
  { applyCh }: Raft,
  isCurrent: () => boolean,
): void {
  // Only a `Channel` can be observed without consuming it, and a solution may use any async iterable.
  if (!(applyCh instanceof Channel)) return;
  (applyCh as Channel<ApplyMsg>).onSend = (msg) => {
    if (isCurrent()) lab.journal?.applied(server, msg);
  };
}
