/** A call that the server may hold for long. An end may queue it, so that it cannot starve other calls. */
export interface LongPoll {
  /** True once the caller has stopped waiting. The end then need not send it. */
  readonly isCancelled: boolean;
  /** Called when the call enters and leaves the end's queue. The time in between says nothing about the server. */
  setQueued(isQueued: boolean): void;
}

/** Tells an end how to schedule a call, which it may ignore. An "urgent" call is small, and should overtake a backlog. */
export type CallHint = "urgent" | LongPoll;

/** One caller's channel to one server. */
export interface ClientEnd {
  /**
   * Calls `"Service.Method"`. Resolves to the reply, or to null when the network gave no answer (what Go's Call returns
   * as false): the call may or may not have been carried out.
   * @throws RemoteError where service or method do not exist or the handler threw; EncodeError where `args` cannot be carried.
   */
  call<Reply = unknown>(method: string, args: unknown, hint?: CallHint): Promise<Reply | null>;
  /** Offered over a real network: who is there, and why calls get no answer now, where that is known. For errors. */
  about?(): { readonly name: string; readonly trouble: string | null };
}

/** Who calls, as the connection has proven it. */
export interface Caller {
  /** An operator may run a cluster's commands; a client may only use its stores. */
  readonly role: "node" | "operator" | "client";
  /** The id of a node, or the name of a user; "" for an operator who has the secret of the nodes. */
  readonly name: string;
  /** Where the connection comes from, for logs. */
  readonly address?: string;
  /**
   * A handler calls it when its answer waits for something that may never happen, so that the request takes no room from others
   * that are worked on.
   */
  readonly onParked?: () => void;
  /** @deprecated Use `onParked`. */
  readonly onRest?: () => void;
  /** Returns false if the caller's budget for long polls is used up. The handler should then refuse instead of waiting. */
  readonly canLongPoll?: () => boolean;
}

/**
 * A handler gets its own copy of the arguments and returns an object, never null or undefined. `caller` is absent where nobody
 * has proven anything: in the labs' network, and within a process.
 */
// eslint-disable-next-line typescript/no-explicit-any -- the contract: a handler names the type that it expects
export type Handler = (args: any, caller?: Caller) => unknown | Promise<unknown>;

/** A named set of handlers; make it with `makeService`. */
export interface Service {
  readonly name: string;
  readonly handlers: ReadonlyMap<string, Handler>;
}
