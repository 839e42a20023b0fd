// The events, called facts, that the lab tester records in a run's journal (journal.ts).

import type { ApplyMsg } from "../../../consensus/index.js";
import { RemoteError, type ObservedCall } from "../../../labrpc/internal.js";
import { decode } from "../../../runtime/index.js";

/**
 * An event of a run that can be observed from outside the servers. A call is "sent", has "arrived", is "replied" to by
 * its handler, and is "answered" when that reply reaches the caller. "sides" gives each server's side of a partition.
 * "accepted" means that start() took a command. "invoked" and "returned" are a client's operation, whose name is `f`.
 */
export type Seen =
  | { readonly type: "sent"; readonly call: ObservedCall }
  | { readonly type: "arrived"; readonly call: ObservedCall }
  | { readonly type: "answered"; readonly call: ObservedCall }
  | { readonly type: "replied"; readonly call: ObservedCall; readonly reply: Uint8Array | RemoteError }
  | { readonly type: "lost"; readonly call: ObservedCall; readonly why: string }
  | { readonly type: "started"; readonly server: number }
  | { readonly type: "crashed"; readonly server: number }
  | { readonly type: "sides"; readonly sides: readonly number[] }
  | { readonly type: "state"; readonly server: number; readonly term: number; readonly isLeader: boolean }
  | { readonly type: "accepted"; readonly server: number; readonly index: number }
  | { readonly type: "applied"; readonly server: number; readonly msg: ApplyMsg }
  /** One of kvraft's own services has applied its log up to `index`. The entries themselves cannot be seen. */
  | { readonly type: "advanced"; readonly server: number; readonly index: number }
  | {
      readonly type: "invoked";
      readonly client: number;
      readonly f: string;
      readonly key: string;
      readonly value: string;
    }
  | { readonly type: "returned"; readonly invoked: Fact; readonly value: string };

export type Fact = Seen & { readonly at: number };

export type FactOf<Type extends Fact["type"]> = Extract<Fact, { type: Type }>;

/** Returns the facts of these types, in order. */
export function ofType<Type extends Fact["type"]>(
  { facts }: { readonly facts: readonly Fact[] },
  ...types: Type[]
): FactOf<Type>[] {
  return facts.filter((fact) => (types as string[]).includes(fact.type)) as FactOf<Type>[];
}

/** Returns a call's sender and receiver, parsed from the name of its endpoint, such as "0>2#17" or "c0>2#18". */
export function pathOf(call: ObservedCall): { from: number; to: number; isClient: boolean } {
  const [, client = "", from, to] = /^(c?)(\d+)>(\d+)/.exec(call.end.name) as RegExpExecArray;
  return { from: Number(from), to: Number(to), isClient: client !== "" };
}

/** Returns the method without its service: "RequestVote" for "Raft.RequestVote". */
export function nameOf(call: Pick<ObservedCall, "method">): string {
  return call.method.slice(call.method.lastIndexOf(".") + 1);
}

/** Returns the decoded reply, or the error if the handler failed. */
export function replyOf(reply: Uint8Array | RemoteError): unknown {
  return reply instanceof RemoteError ? { error: reply.message } : decode(reply);
}
