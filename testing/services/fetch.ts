// The `fetch` of simulated programs. It is built on `node:http`, which reaches the simulated network, and uses Node's
// own Request and Response. Node's `fetch` would not do, because its connection pool and timers outlive a run.
//
// Errors imitate those of undici, the HTTP client behind Node's `fetch`, whose codes start with "UND_ERR".

import http from "node:http";
import { pipeline, Readable } from "node:stream";
import zlib from "node:zlib";

import { getOrMake } from "../../runtime/index.js";
import type { Endpoint, RealWork } from "../network/index.js";
import { bodyOf, checkedChunks, refusalOf, withoutSignal } from "./fetch-request.js";
import { ZlibStream } from "./zlib.js";

// These are the defaults of Node's fetch.
const MAX_REDIRECTS = 20;
const CONNECT_TIMEOUT_MS = 10_000;
const SILENCE_TIMEOUT_MS = 300_000;
const KEEP_ALIVE_MS = 4000;
const DEFAULT_HEADERS = {
  accept: "*/*",
  "accept-language": "*",
  "user-agent": "node",
  "accept-encoding": "gzip, deflate",
};

const REDIRECTS = new Set([301, 302, 303, 307, 308]);
const WITHOUT_BODY = new Set([204, 205, 304]);
const BODY_HEADERS = ["content-type", "content-length", "content-encoding", "content-language", "content-location"];
const CREDENTIAL_HEADERS = ["authorization", "proxy-authorization", "cookie"];
const DECODERS: Readonly<Record<string, string>> = { gzip: "Unzip", deflate: "Unzip", br: "BrotliDecompress" };
/** A response of this size arrives whole, and frees its connection, even if nobody reads it. */
const BUFFER_BYTES = 65_536;

const agents = new WeakMap<Endpoint, http.Agent>();
const bodiesBySignal = new WeakMap<AbortSignal, ReadableStreamDefaultController[]>();

/** One request of a chain of redirects. */
interface Hop {
  readonly url: URL;
  readonly method: string;
  readonly headers: Headers;
  readonly body: Buffer | ReadableStream | null;
}

/**
 * Implements `fetch(...args)`. Each `endpoint`, or simulated process, has its own connection pool. `realWork`
 * decompresses the bodies outside the simulation.
 */
export async function fetchOver(endpoint: Endpoint, realWork: RealWork, args: readonly unknown[]): Promise<Response> {
  const [input, init] = args as [string | URL | Request, RequestInit | undefined];
  // This file handles aborts itself, so the new Request gets no signal.
  const signal = signalOf(input, init);
  const request = new Request(input, withoutSignal(init));
  const ownHeaders = new Headers(request.headers);
  // `bodyOf` may change the content type in `ownHeaders`, to give a form a seeded boundary.
  const body = await bodyOf(request, init, ownHeaders);

  const agent = getOrMake(agents, endpoint, () => new http.Agent({ keepAlive: true, timeout: KEEP_ALIVE_MS }));
  let hop: Hop = { url: new URL(request.url), method: request.method, headers: ownHeaders, body };
  for (let redirects = 0; ; redirects++) {
    signal?.throwIfAborted();
    const refusal = refusalOf(hop.url, hop.headers, hop.body);
    if (refusal !== undefined) throw failed(refusal);
    if (hop.body === null) hop.headers.delete("content-length");

    const reply = await send(hop, agent, signal);
    const { statusCode: status = 0, headers } = reply;
    if (!REDIRECTS.has(status) || headers.location === undefined || request.redirect === "manual") {
      const response = responseOf(hop, reply, realWork, signal);
      const url = hop.url.href.replace(/#.*/, "");
      return asFetched(response, url, redirects > 0);
    }

    // Discard the body of the redirect.
    reply.on("error", () => {}).resume();
    if (request.redirect === "error") throw failed(new Error("unexpected redirect"));
    if (redirects === MAX_REDIRECTS) throw failed(new Error("redirect count exceeded"));
    hop = redirected(hop, status, headers.location);
  }
}

/** The signal of `init` overrides that of a Request, and `signal: null` removes it. */
function signalOf(input: string | URL | Request, init: RequestInit | undefined): AbortSignal | undefined {
  if (init?.signal === null) return undefined;
  if (init?.signal !== undefined) return init.signal;
  return (input as Partial<Request>).signal ?? undefined;
}

/** Gives a response what its constructor cannot: a URL, a type and immutable headers. */
function asFetched(response: Response, url: string, isRedirected: boolean): Response {
  const methodDescriptor = { writable: true, configurable: true };
  for (const name of ["append", "delete", "set"]) {
    Object.defineProperty(response.headers, name, { ...methodDescriptor, value: refuseChange });
  }
  return Object.defineProperties(response, {
    url: { value: url },
    redirected: { value: isRedirected },
    type: { value: "basic" },
    clone: { ...methodDescriptor, value: () => asFetched(Response.prototype.clone.call(response), url, isRedirected) },
  });
}

function refuseChange(): never {
  throw new TypeError("immutable");
}

function failed(cause: unknown): TypeError {
  return new TypeError("fetch failed", { cause });
}

/**
 * Node's fetch tells a connection that the other side has closed from one that was reset. `node:http` reports both as
 * ECONNRESET, but only a real reset names a system call.
 */
function asUndiciError(error: NodeJS.ErrnoException): Error {
  if (error.code !== "ECONNRESET" || error.syscall !== undefined) return error;
  return Object.assign(new Error("other side closed"), { name: "SocketError", code: "UND_ERR_SOCKET" });
}

function redirected({ url: from, method, headers, body }: Hop, status: number, location: string): Hop {
  const url = URL.parse(location, from.href);
  if (url === null || !/^https?:$/.test(url.protocol)) throw failed(new Error(`cannot redirect to ${location}`));
  if (url.origin !== from.origin) for (const name of CREDENTIAL_HEADERS) headers.delete(name);

  // As the Fetch standard says, 303 turns every method but HEAD into GET, and 301 and 302 turn only POST into GET.
  const becomesGet = status === 303 ? method !== "HEAD" : status < 303 && method === "POST";
  if (becomesGet) {
    for (const name of BODY_HEADERS) headers.delete(name);
  } else if (body !== null && !Buffer.isBuffer(body)) {
    throw failed(new Error("a streamed body cannot be sent again"));
  }
  return { url, headers, method: becomesGet ? "GET" : method, body: becomesGet ? null : body };
}

function send(
  { url, method, headers, body }: Hop,
  agent: http.Agent,
  signal?: AbortSignal,
): Promise<http.IncomingMessage> {
  return new Promise((resolve, reject) => {
    const length = Buffer.isBuffer(body) ? { "content-length": body.length } : {};
    const request = http.request({
      agent,
      method,
      host: url.hostname.replace(/^\[(.*)\]$/, "$1"),
      port: url.port || (url.protocol === "https:" ? 443 : 80),
      path: url.pathname + url.search,
      headers: { ...DEFAULT_HEADERS, ...Object.fromEntries(headers), ...length, host: url.host },
      timeout: CONNECT_TIMEOUT_MS,
    });

    const abort = (): void => {
      reject(signal?.reason);
      request.destroy(Object.assign(new Error("aborted"), { code: "ABORTED" }));
    };
    signal?.addEventListener("abort", abort);

    // The option `timeout` above applies until the socket has connected, and this timeout from then on. Either calls
    // the handler.
    request.setTimeout(SILENCE_TIMEOUT_MS, () => {
      const code = request.socket?.connecting ? "UND_ERR_CONNECT_TIMEOUT" : "UND_ERR_HEADERS_TIMEOUT";
      request.destroy(Object.assign(new Error(`${url.host} has not answered in time`), { code }));
    });

    // An error before the response rejects the fetch. A later one fails the response's body.
    let reply: http.IncomingMessage | undefined;
    request.on("response", (incoming) => {
      reply = incoming;
      resolve(incoming);
    });
    request.on("error", (cause) => {
      if (reply === undefined) {
        reject(failed(asUndiciError(cause)));
      } else {
        reply.destroy(cause);
      }
    });
    request.on("close", () => signal?.removeEventListener("abort", abort));

    if (body === null || Buffer.isBuffer(body)) {
      request.end(body ?? undefined);
    } else {
      pipeline(Readable.from(checkedChunks(body, headers)), request, (error) => error && reject(failed(error)));
    }
  });
}

function responseOf({ method }: Hop, reply: http.IncomingMessage, realWork: RealWork, signal?: AbortSignal): Response {
  const { statusCode: status = 0, statusMessage: statusText = "", headersDistinct } = reply;
  const headers = Object.entries(headersDistinct).flatMap(([name, values = []]) =>
    values.map((value) => [name, value]),
  );
  if (method === "HEAD" || WITHOUT_BODY.has(status)) {
    reply.on("error", () => {}).resume();
    return new Response(null, { status, statusText, headers });
  }

  const format = DECODERS[reply.headers["content-encoding"]?.toLowerCase() ?? ""];
  // As in a browser, a truncated or empty body is no error of the decoder.
  const finishFlush = format === "Unzip" ? zlib.constants.Z_SYNC_FLUSH : zlib.constants.BROTLI_OPERATION_FLUSH;
  const source =
    format === undefined ? reply : pipeline(reply, new ZlibStream(realWork, format, { finishFlush }), () => {});
  return new Response(webStreamOf(source, signal), { status, statusText, headers });
}

/** Makes the body fail when the signal aborts. As in Node, that also hits a body that has arrived but is unread. */
function failOnAbort(body: ReadableStreamDefaultController, signal: AbortSignal): void {
  if (signal.aborted) return body.error(signal.reason);

  // All bodies share one listener on the signal, because Node warns of a leak if a signal has many.
  const listen = (): ReadableStreamDefaultController[] => {
    const bodies: ReadableStreamDefaultController[] = [];
    signal.addEventListener("abort", () => bodies.forEach((each) => each.error(signal.reason)));
    return bodies;
  };
  getOrMake(bodiesBySignal, signal, listen).push(body);
}

function webStreamOf(source: Readable, signal: AbortSignal | undefined): ReadableStream {
  let isCancelled = false;
  const isOpen = (): boolean => !isCancelled && signal?.aborted !== true;
  const start = (controller: ReadableStreamDefaultController<Uint8Array>): void => {
    if (signal !== undefined) failOnAbort(controller, signal);
    source.on("data", (chunk: Buffer) => {
      if (isOpen()) controller.enqueue(new Uint8Array(chunk));
      if ((controller.desiredSize ?? 0) <= 0) source.pause();
    });
    source.on("end", () => {
      if (isOpen()) controller.close();
    });
    source.on("error", (cause) =>
      controller.error(signal?.aborted ? signal.reason : new TypeError("terminated", { cause: asUndiciError(cause) })),
    );
  };
  const cancel = (): void => {
    isCancelled = true;
    source.destroy();
  };
  const pull = (): void => void source.resume();
  return new ReadableStream({ start, pull, cancel }, new ByteLengthQueuingStrategy({ highWaterMark: BUFFER_BYTES }));
}
