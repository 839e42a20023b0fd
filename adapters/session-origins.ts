// Tells a new session from one that the store has already held, so that a logout stops only the latter
// (session-writes.ts). The libraries pass both to `set`, under the same id if the program reuses ids.
//
// A session's *origin* is the revision at which this store loaded it, or first saved it. The libraries copy the loaded
// data into an object of their own, `request.session`, and the origin has to follow:
//
// - express-session copies in the store's `createSession`. A program may then replace `request.session` with a copy or
//   a Proxy, so the request has the origin too, until the store's `generate` gives it a new session.
// - @fastify/session copies the loaded cookie's `toJSON()` into options that its session keeps under a symbol.
// - Other programs pass plain data. It has an origin if it is loaded data, or holds an object from such data.
//
// A wrapper of the store may copy or encrypt a session, and give it any shape. So data without an origin may precede a
// logout. It counts as new only on evidence: it is a library's own new session, or a note that holds no login.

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
  createSession?: (this: unknown, request: object, data: StoredSession) => StoredSession;
}

const TRACE = Symbol("origin");
type Traced = { readonly [TRACE]?: Trace | "unknown" };
/** All stores share these, because a request may outlast a hot reload. */
const traces = new WeakMap<object, Trace | "unknown">();

const isObject = (value: unknown): value is object => typeof value === "object" && value !== null;

/** Returns whether `session` is a library's `request.session`, rather than data that a program passes itself. */
export function belongsToRequest(session: StoredSession): boolean {
  return isObject(session) && "save" in session && typeof session.save === "function";
}

/**
 * Returns whether `text` is the JSON of the note that express-openid-connect saves at a back-channel logout. Each login
 * destroys the note, and the next logout saves it under the same id.
 */
export function isLogoutNote(text: string): boolean {
  return /^\{"cookie":\{"expires":\d+,"maxAge":\d+\}\}$/.test(text);
}

/** Both libraries give each cookie the field `originalMaxAge`. */
function hasSessionCookie(session: StoredSession): boolean {
  return isObject(session) && isObject(session.cookie) && "originalMaxAge" in session.cookie;
}

/** express-session assigns `generate` to its store, so only a setter can wrap it. */
function forgetTraceAtGenerate(prototype: ExpressStore): void {
  type Generate = (this: unknown, request: object) => void;
  let generate: Generate | undefined;
  Object.defineProperty(prototype, "generate", {
    get: () => generate,
    set(given: Generate) {
      generate = function (request) {
        traces.delete(request);
        given.call(this, request);
      };
    },
  });
}

export class SessionOrigins {
  /** Undefined under any other library than express-session. */
  readonly #createSession: ExpressStore["createSession"];

  /** Overrides `createSession` in the store's own prototype, if that inherits one. */
  constructor(prototype: ExpressStore) {
    const inherited = prototype.createSession;
    if (inherited === undefined) return;
    forgetTraceAtGenerate(prototype);
    this.#createSession = prototype.createSession = function (request, data) {
      // A wrapper of `get` may have copied the data.
      const trace = traces.get(data) ?? traces.get(data.cookie) ?? "unknown";
      const session = inherited.call(this, request, data);
      traces.set(session.cookie, trace);
      traces.set(request, trace);
      // Unlike an entry in `traces`, a property also shows through a Proxy of the session. A copy does not take it.
      return Object.defineProperty(session, TRACE, { value: trace, configurable: true });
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
  noteFirstSave(id: string, session: RequestSession, saving: Promise<number>): void {
    // A program may save the same plain data again on purpose, as a test does.
    if (!belongsToRequest(session)) return;
    const holders = [session, session.req].filter(isObject);
    const revision = saving.catch(() => {
      for (const holder of holders) if (traces.get(holder) === trace) traces.delete(holder);
      return 0;
    });
    const trace: Trace = { id, revision };
    for (const holder of holders) traces.set(holder, trace);
  }

  originOf(id: string, session: StoredSession): Origin {
    const found = this.#tracesOf(session);
    if (found.length === 0) return this.#isNew(session) ? "new" : "unknown";
    // Data from another id may have been saved under this one too, before its logout.
    return found.filter((trace) => trace !== "unknown").find((trace) => trace.id === id)?.revision ?? "unknown";
  }

  #tracesOf(session: RequestSession): (Trace | "unknown")[] {
    if (!isObject(session)) return [];
    const own = traces.get(session) ?? (session as Traced)[TRACE];
    if (own !== undefined) return [own];
    if (!belongsToRequest(session)) return Object.values(session).flatMap((part) => traces.get(part) ?? []);

    const ofRequest = session.req && traces.get(session.req);
    if (ofRequest) return [ofRequest];

    const hidden = Object.getOwnPropertySymbols(session).map((name): unknown => Reflect.get(session, name));
    return hidden.filter(isObject).flatMap((options) => (options as Traced)[TRACE] ?? []);
  }

  /** Returns whether a session without a trace is one that a library has just created. */
  #isNew(session: RequestSession): boolean {
    if (!belongsToRequest(session)) return false;
    if (this.#createSession === undefined) return session.isPersisted?.() === false;
    // If a wrapper is the request's store, a loaded session has not passed our `createSession`.
    return session.req?.sessionStore?.createSession === this.#createSession;
  }
}
