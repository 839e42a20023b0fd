// Finds the nodes that run at another address than the one that their peers dial. Until the first change of members,
// the log has no addresses, so a node calls only those in its own `nodes` setting (../node/joining/moves.ts). The
// operator must then correct the address on every node.

import { getOrMake } from "../../runtime/index.js";
import type { Sample } from "../protocol/status.js";
import { groupViews, memberOf } from "./group-views.js";

export interface Move {
  readonly id: number;
  /** The address in the moved node's own settings. */
  readonly address: string;
  /** The address that `callers` dial in vain. */
  readonly dialled: string;
  readonly callers: number[];
}

export function movesOf(samples: readonly Sample[]): Move[] {
  const views = groupViews(samples);
  const moves = new Map<string, Move>();
  for (const { id: caller, status } of samples) {
    for (const { id, address: dialled, error, announced } of status?.peers ?? []) {
      // A node follows a member whose address is in the log by itself, so only the network can be at fault then.
      const isLogged = views.some((view) => (memberOf(view, id)?.address ?? "") !== "");
      // The moved node gives no status if it was asked at the old address too, but it calls its peers.
      const address = announced ?? samples.find((sample) => sample.id === id)?.status?.advertised;
      if (error === null || isLogged || address === undefined || isSameAddress(address, dialled)) continue;
      getOrMake(moves, `${id}=${dialled}`, (): Move => ({ id, address, dialled, callers: [] })).callers.push(caller);
    }
  }
  return [...moves.values()];
}

/** Whether two spellings of `HOST:PORT` name one address, as "LocalHost:7001" and "127.0.0.1:7001" do. */
function isSameAddress(one: string, other: string): boolean {
  return normalized(one) === normalized(other);
}

function normalized(address: string): string {
  // A URL has one spelling for each host name and IP address.
  const host = URL.parse(`http://${address}`)?.host ?? address;
  return host.replace(/\.(?=:\d+$)/, "").replace(/^(localhost|\[::1\])(?=:)/, "127.0.0.1");
}

export function describeMove({ id, address, dialled, callers }: Move): { text: string; advice: string } {
  const others = `node ${callers.join(", ")}`;
  // The dialled address may also be right, and belong to a proxy that is down.
  const ifProxy = `if ${dialled} is a proxy or a tunnel, repair that instead`;
  return {
    text: `node ${id} runs at ${address}, but ${others} ${callers.length === 1 ? "dials" : "dial"} it at ${dialled}`,
    advice: `put ${id}=${address} into the nodes setting of ${others}, and restart one at a time; ${ifProxy}`,
  };
}
