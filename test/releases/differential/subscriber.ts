// Records what a subscriber of the Clerk's tracing channel sees.

import { tracingChannel } from "node:diagnostics_channel";

export const CHANNEL = "kvraft:call";
const EVENTS = ["start", "end", "asyncStart", "asyncEnd", "error"] as const;

export interface Span {
  /** The object that all events of one call share. It gains the call's `result` or `error`. */
  readonly context: { method: string; key?: string; result?: unknown; error?: unknown };
  readonly events: string[];
}

export class Subscriber {
  /** The traced calls, in the order in which they began. */
  readonly spans: Span[] = [];
  readonly #spanOf = new Map<object, Span>();
  #isMuted = false;
  readonly #handlers = Object.fromEntries(
    EVENTS.map((event) => [event, (context: Span["context"]) => this.#record(event, context)]),
  );

  subscribe(): void {
    tracingChannel(CHANNEL).subscribe(this.#handlers);
  }

  unsubscribe(): void {
    tracingChannel(CHANNEL).unsubscribe(this.#handlers);
  }

  /** Ignores the calls that `begin` makes synchronously. */
  muted<T>(begin: () => T): T {
    this.#isMuted = true;
    try {
      return begin();
    } finally {
      this.#isMuted = false;
    }
  }

  #record(event: string, context: Span["context"]): void {
    if (event === "start" && !this.#isMuted) {
      const span = { context, events: [] };
      this.spans.push(span);
      this.#spanOf.set(context, span);
    }
    this.#spanOf.get(context)?.events.push(event);
  }
}
