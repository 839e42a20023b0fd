// `node:net`, `node:http` and `fetch` on the simulated network. A `simulateStore` run gets them with its first service,
// which is a program that `cluster.run` starts. Unlike ../services, this folder is loaded with `kvraft/testing`,
// because the test's body may open a socket in the same tick in which it calls `run`.

import { getOrMake } from "../../runtime/index.js";
import { intercept, outsideScopes, type Scope, type Scopes } from "../../sim/internal.js";
import { Endpoint, type Place } from "./endpoint.js";
import { Names } from "./names.js";
import { RealWork, type Journal } from "./real-work.js";
import { standInsOf } from "./stand-ins.js";

export { systemError, type Endpoint, type Place, type Tap } from "./endpoint.js";
export { RealWork, type Journal } from "./real-work.js";
export { notSimulated, packageOf, programFiles, replaceAdvice } from "./refusal.js";
export { callbackIn } from "./socket.js";
export { ownGlobalAgent } from "./stand-ins.js";

export interface NetworkContext {
  readonly scopes: Scopes;
  readonly journal: Journal;
  readonly placeOf: (scope: Scope) => Place;
  readonly fetch: (endpoint: Endpoint, args: readonly unknown[]) => Promise<Response>;
}

/** The network of one run's programs. */
export class ProgramNetwork {
  readonly names = new Names();
  readonly realWork: RealWork;
  readonly #context: NetworkContext;
  readonly #endpoints = new Map<Scope, Endpoint>();

  constructor(context: NetworkContext) {
    const { scopes, journal, fetch } = context;
    this.#context = context;
    // Node loads the classes of fetch at their first use. That compiles WebAssembly, which must not become an event of
    // one run.
    outsideScopes(() => Response.name);
    this.realWork = new RealWork(scopes, journal);
    const current = (): Endpoint => this.current();
    scopes.standIns = standInsOf(current, this.realWork, ({ args }) => fetch(current(), args));
    intercept(scopes.standIns);
  }

  /** Returns the endpoint of the calling code. */
  current(): Endpoint {
    const { scopes, placeOf } = this.#context;
    return getOrMake(this.#endpoints, scopes.current, () => new Endpoint(scopes, placeOf(scopes.current), this.names));
  }

  /** Call it at the end of the run. If code wakes up later, the simulator refuses its I/O (sim/globals/fence.ts). */
  close(): void {
    this.#context.scopes.standIns = undefined;
    for (const { connections } of this.#endpoints.values()) for (const each of connections) each.discard();
    this.#endpoints.clear();
  }
}
