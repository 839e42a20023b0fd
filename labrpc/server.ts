// Dispatches "Service.Method" to a handler, so that Raft and the store can share one server.
//
// Null is reserved for a lost message. A wrong name or a handler that throws therefore gives an error, or its caller
// would retry forever. The store's handlers are in service/server/handlers.ts.

import { argument, hasMethod, InvalidArgumentError, withArguments } from "../runtime/index.js";
import { RemoteError } from "./errors.js";
import type { Handler, Service } from "./types.js";

/**
 * Makes a service from handlers by name. A handler gets its own copy of the arguments and returns an object (or a
 * promise of one), which the caller gets as its own copy.
 * @throws InvalidArgumentError for an empty name, a name with a dot, and a handler that is not a function.
 */
export function makeService(name: string, handlers: Record<string, Handler>): Service {
  // `args` only describes the expected types, so that `withArguments` can show the right call after a mistake. The
  // checks that reject a bad name or handler are in `buildService`.
  const args = {
    name: argument(name, "a string", typeof name === "string"),
    handlers: argument(handlers, "an object whose own properties are functions", canBeHandlerTable(handlers)),
  };
  return withArguments("makeService(name, { Method: (args) => reply })", args, () => buildService(name, handlers));
}

/**
 * Whether the argument looks like an object of handlers by name.
 *
 * An empty object is a valid service without methods. An instance of a class has no own keys either, because its
 * methods are on the prototype, but passing one is a mistake.
 */
function canBeHandlerTable(handlers: object): boolean {
  if (!handlers) return false;
  if (Object.keys(handlers).length > 0) return true;

  // An object from `Object.create(null)` has no constructor, and counts as a plain object.
  const className = (handlers.constructor ?? Object).name;
  return className === "Object";
}

function buildService(name: string, handlers: Record<string, Handler>): Service {
  checkName("a service", name);
  for (const [method, handler] of Object.entries(handlers)) {
    checkName(`a method of service "${name}"`, method);
    if (typeof handler !== "function") {
      throw new InvalidArgumentError(`the handler "${name}.${method}" must be a function, not a ${typeof handler}`);
    }
  }
  return { name, handlers: new Map(Object.entries(handlers)) };
}

function checkName(what: string, name: string): void {
  if (typeof name !== "string" || name === "" || name.includes(".")) {
    throw new InvalidArgumentError(`the name of ${what} must be a non-empty string without a dot, not "${name}"`);
  }
}

/** An RPC server: the set of services that are reachable under one name in a network. */
export class Server {
  readonly #services = new Map<string, Service>();
  /** The handlers by "Service.Method", so that a call costs one lookup. */
  readonly #handlers = new Map<string, Handler>();
  #count = 0;

  /** @throws InvalidArgumentError when two services have the same name. */
  constructor(...services: readonly Service[]) {
    for (const service of services) this.addService(service);
  }

  /** @throws InvalidArgumentError when it has a service of that name. */
  addService(service: Service): void {
    const expected = "a service, such as raft.service, kv.service or the result of makeService";
    const hasHandlerMap = hasMethod(service?.handlers, Symbol.iterator);
    const args = { service: argument(service, expected, hasHandlerMap) };
    withArguments("new Server(...services) or server.addService(service)", args, () => this.#add(service));
  }

  #add(service: Service): void {
    if (this.#services.has(service.name)) {
      throw new InvalidArgumentError(`this server has a service "${service.name}" already`);
    }
    this.#services.set(service.name, service);
    for (const [method, handler] of service.handlers) this.#handlers.set(`${service.name}.${method}`, handler);
  }

  /** How many requests reached a handler. */
  getCount(): number {
    return this.#count;
  }

  /**
   * Counts a request for "Service.Method" and returns its handler. An unknown method returns an error and is not
   * counted.
   */
  accept(method: string): Handler | RemoteError {
    const handler = this.#handlers.get(method);
    if (handler === undefined) return this.#unknown(method);
    this.#count++;
    return handler;
  }

  #unknown(name: string): RemoteError {
    const dot = name.lastIndexOf(".");
    const serviceName = name.slice(0, dot);
    const service = this.#services.get(serviceName);
    if (!service) {
      const candidates = [...this.#services.keys()];
      const message = `no service "${serviceName}" for the call "${name}"; known services: ${list(candidates)}`;
      return new RemoteError("UNKNOWN_SERVICE", message, { candidates });
    }
    const candidates = [...service.handlers.keys()];
    const message = `service "${serviceName}" has no method "${name.slice(dot + 1)}"; it has ${list(candidates)}`;
    return new RemoteError("UNKNOWN_METHOD", message, { candidates });
  }
}

function list(names: readonly string[]): string {
  return names.map((name) => `"${name}"`).join(", ") || "none";
}
