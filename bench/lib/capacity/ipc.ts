// Calls from a benchmark to its child process, over Node's IPC channel. At most one call of each method is in flight.

import type { ChildProcess } from "node:child_process";
import { on } from "node:events";

interface Message {
  readonly method?: string;
  readonly body?: unknown;
}

export async function call<T>(child: ChildProcess, method: string, body?: unknown): Promise<T> {
  child.send({ method, body });
  for await (const [reply] of on(child, "message") as AsyncIterable<[Message]>) {
    if (reply.method === method) return reply.body as T;
  }
  throw new Error(`the process did not answer ${method}`);
}

/** Answers the parent's calls of `method`. An error of the handler ends this process. */
export function answer(method: string, handler: (body: never) => unknown): void {
  process.on("message", (request: Message) => {
    if (request.method !== method) return;
    void Promise.resolve(handler(request.body as never)).then((body) => process.send?.({ method, body }));
  });
}
