// Tells a new session from one that the store has already held, so that a logout stops only the latter
// (session-writes.ts). The libraries pass both to `set`, under the same id if the program reuses ids.
//
// A session's *origin* is the revision at which this store loaded it, or first saved it. The libraries copy the loaded
// data into an object of their own, `request.session`, and the origin has to follow:
//
// - express-session copies in the store's `createSession`.
// - @fastify/session copies the loaded cookie's `toJSON()` into options that its session keeps under a symbol.
// - Other programs pass plain data. It has an origin if it is loaded data, or holds an object from such data.
//
// A wrapper of the store may copy a session, or encrypt it. The origin is then lost, and only its cookie shows that it
// is no record of a program's own.

import type { StoredSession } from "./stored-session.js";

/** This is a promise while the session's first save is in flight. */
export type Revision = number | Promise<number>;
/** A session that may precede any logout is "unknown". */
export type Origin = Revision | "new" | "unknown";

interface Trace {
  readonly id: string;
  readonly revision: Revision;
}

/** What the libraries add to the data of a `request.session`. */
interface RequestSession extends StoredSession {
  readonly req?: { readonly sessionStore?: ExpressStore };
  isPersisted?(): boolean;
}

interface ExpressStore {
  createSession?: (this: unknown, request: unknown, data: StoredSession) => StoredSession;
}

const TRACE = Symbol("origin");
/** All stores share these, because a request may outlast a hot reload. */
const traces = new WeakMap<object, Trace | "unknown">();

const isObject = (value: unknown): value is object => typeof value === "object" && value !== null;

/** Returns whether `session` is a library's `request.session`, rather than data that a program passes itself. */
export function belongsToRequest(session: StoredSession): boolean {
  return isObject(session) && "save" in session && typeof session.save === "function";
}

/** Both libraries give each cookie the field `originalMaxAge`. */
function hasSessionCookie(session: StoredSession): boolean {
  return isObject(session) && isObject(session.cookie) && "originalMaxAge" in session.cookie;
}

export class SessionOrigins {
  /** Undefined under any other library than express-session. */
  readonly #createSession: ExpressStore["createSession"];

  /** Overrides `createSession` in the store's own prototype, if that inherits one. */
  constructor(prototype: ExpressStore) {
    const inherited = prototype.createSession;
    if (inherited === undefined) return;
    this.#createSession = prototype.createSession = function (request, data) {
      // A wrapper of `get` may have copied the data.
      const trace = traces.get(data) ?? traces.get(data.cookie) ?? "unknown";
      const session = inherited.call(this, request, data);
      traces.set(session, trace).set(session.cookie, trace);
      return session;
    };
  }

  /** Records the origin of data that the store is about to return. */
  noteLoaded(id: string, data: StoredSession, revision: number): void {
    if (!isObject(data)) return;
    const trace = { id, revision };
    for (const part of [data, ...Object.values(data)]) if (isObject(part)) traces.set(part, trace);

    if (this.#createSession !== undefined || !hasSessionCookie(data)) return;
    const toJSON = function (this: object): object {
      return { ...this, [TRACE]: trace };
    };
    Object.defineProperty(data.cookie, "toJSON", { value: toJSON, configurable: true, writable: true });
  }

  /** Records the first save of a new session. If that fails, the session is still new. */
  noteFirstSave(id: string, session: StoredSession, saving: Promise<number>): void {
    // A program may save the same plain data again on purpose, as a test does.
    if (!belongsToRequest(session)) return;
    const revision = saving.catch(() => {
      traces.delete(session);
      return 0;
    });
    traces.set(session, { id, revision });
  }

  originOf(id: string, session: StoredSession): Origin {
    const found = this.#tracesOf(session);
    if (found.length === 0) return this.#isNew(session) ? "new" : "unknown";
    for (const trace of found) {
      if (trace === "unknown") return trace;
      if (trace.id === id) return trace.revision;
    }
    return "new";
  }

  #tracesOf(session: StoredSession): (Trace | "unknown")[] {
    if (!isObject(session)) return [];
    const own = traces.get(session);
    if (own !== undefined) return [own];
    if (!belongsToRequest(session)) return Object.values(session).flatMap((part) => traces.get(part) ?? []);

    const hidden = Object.getOwnPropertySymbols(session).map((name): unknown => Reflect.get(session, name));
    return hidden.filter(isObject).flatMap((options) => (options as { [TRACE]?: Trace })[TRACE] ?? []);
  }

  /** A library's session is new only on evidence, because the mistake would undo a logout. */
  #isNew(session: RequestSession): boolean {
    if (!belongsToRequest(session)) return !hasSessionCookie(session);
    if (this.#createSession === undefined) return session.isPersisted?.() === false;
    // If the request has another store, which wraps this one, a loaded session has not passed our `createSession`.
    return session.req?.sessionStore?.createSession === this.#createSession;
  }
}
