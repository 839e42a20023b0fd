// An endpoint holds the network state of one simulated process: its connections, listening ports and HTTP agents. Each
// start of a machine gets its own, and so does the test's body.

import { AsyncResource } from "node:async_hooks";
import type { Agent } from "node:http";

import type { Random, Sockets } from "../../runtime/index.js";
import { asUnwinding, type Host, type Scope, type Scopes, type WriteObserver } from "../../sim/internal.js";
import type { Names } from "./names.js";
import { notSimulated } from "./refusal.js";

/** Reports how an HTTP request ended. "info" means that its outcome is unknown. */
export type EndRequest = (type: "ok" | "fail" | "info", text: string) => void;

/** Observes the writes to one connection. */
export interface Tap extends WriteObserver {
  written(bytes: Buffer, isHttp: boolean): void;
}

/** What an endpoint needs of its machine. */
export interface Place {
  readonly host: Host;
  readonly sockets: Sockets;
  /** Fails the seed in this machine's name. */
  readonly fail: (error: unknown) => void;
  /** Reports data that the machine sends or prints, so that two runs of a seed can be compared. */
  readonly note: (data: Uint8Array | string) => void;
  /** Notes the start of an HTTP request, for the report of a failure. */
  readonly beginRequest: (side: "sent" | "served", text: string) => EndRequest;
  /** Called for each write to a connection that this machine has opened to another. */
  readonly onRequestData: () => void;
  /** If present, it decides how data from other machines is split and joined. */
  readonly chunking: Random | undefined;
  /** Returns the observer for a new connection with that host, if the run is recorded. */
  readonly tapTo: (host: string) => Tap | undefined;
}

/** An open socket. */
export interface Connection {
  /** Closes it as the operating system does after an exit, so that written data still arrives. */
  hangUp(): void;
  /** Frees what Node holds for it, and runs none of the program's code. */
  discard(): void;
}

export class Endpoint {
  readonly place: Place;
  readonly names: Names;
  readonly connections = new Set<Connection>();
  readonly ports = new Set<number>();
  /** The replacements for the global agents of `node:http` and `node:https`, whose pools all machines would share. */
  readonly globalAgents = new Map<Agent, { globalAgent: Agent }>();
  readonly #scopes: Scopes;
  readonly #scope: Scope;

  /** Creates the endpoint of the calling code. */
  constructor(scopes: Scopes, place: Place, names: Names) {
    this.#scopes = scopes;
    this.#scope = scopes.current;
    this.place = place;
    this.names = names;
  }

  /**
   * Returns a function that runs callbacks in the caller's asynchronous context, and hands their errors to its program.
   */
  captureContext(): (act: () => void) => void {
    const context = new AsyncResource("VirtualSocket");
    return (act) => context.runInAsyncScope(() => this.#scopes.enter(this.#scope, act));
  }

  keepAlive(handle: object, isKept: boolean): void {
    this.#scope.program?.keepAlive(handle, isKept);
  }

  /** Reports what the machine sends or prints, but not empty writes, in which versions of Node differ. */
  note(data: Uint8Array | string): void {
    if (data.length > 0 && this.#scope.isAlive()) this.place.note(data);
  }

  /** Fails the seed, also if the program catches the error. `module` is the built-in that offers `what`. */
  refuse(what: string, module: string, advice?: string): never {
    const error = notSimulated(what, module, advice);
    if (this.#scope.isAlive()) this.place.fail(error);
    throw asUnwinding(error);
  }
}

/** Returns an error in the form that Node gives to a failed system call. */
export function systemError(syscall: string, code: string, target: string, fields: object = {}): Error {
  return Object.assign(new Error(`${syscall} ${code} ${target}`), { code, syscall }, fields);
}
