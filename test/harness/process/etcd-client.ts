// A small client of etcd's API for tests, over gRPC or the JSON gateway. Messages have the shapes of etcd/messages.ts.
// A request may leave out fields, and a response has them all, with null for an absent message.

import { Agent, request as http1Request, type IncomingHttpHeaders, type OutgoingHttpHeaders } from "node:http";
import { connect, constants, type ClientHttp2Session } from "node:http2";
import { Agent as HttpsAgent, request as httpsRequest } from "node:https";
import type { Writable } from "node:stream";
import type { ConnectionOptions } from "node:tls";

import { EtcdError, Status } from "../../../etcd/errors.js";
import type { Services, Stream, Unary } from "../../../etcd/rpc.js";
import { GrpcDeframer } from "../../../etcd/wire/framing.js";
import { decodeJson } from "../../../etcd/wire/json-decode.js";
import { encodeJson } from "../../../etcd/wire/json-encode.js";
import { METHODS, type Method, type MethodName } from "../../../etcd/wire/methods.js";
import { encodeFrame } from "../../../etcd/wire/protobuf-encode.js";
import type { Slices } from "../../../etcd/wire/slices.js";

type Loose<T> = T extends Uint8Array ? T : T extends object ? { readonly [K in keyof T]?: Loose<T[K]> } : T;
type Shapes<Handler> =
  Handler extends Unary<infer Request, infer Response>
    ? [Request, Response]
    : Handler extends Stream<infer Request, infer Response>
      ? [Request, Response]
      : never;
export type RequestOf<N extends MethodName> = Loose<Shapes<Services[N]>[0]>;
export type ResponseOf<N extends MethodName> = Shapes<Services[N]>[1];

export const PROTOCOLS = ["grpc", "json"] as const;
export const NO_LIMITS = { bytes: Infinity, elements: Infinity, fields: Infinity, jsonValues: Infinity };

export interface EtcdCallOptions {
  readonly token?: string | undefined;
  /** Sends `hasleader: true`. */
  readonly requiresLeader?: boolean;
  /** Sends `grpc-timeout`. The client itself does not enforce it. */
  readonly timeoutMs?: number;
  readonly headers?: OutgoingHttpHeaders;
}

export interface EtcdClientOptions extends EtcdCallOptions {
  /** Default 127.0.0.1. */
  readonly host?: string;
  readonly port: number;
  /** Default "grpc". JSON uses HTTP/1.1, with a connection for each call. */
  readonly protocol?: (typeof PROTOCOLS)[number];
  /** For example `{ ca, cert, key, servername }`. */
  readonly tls?: ConnectionOptions | undefined;
}

export interface EtcdStream<N extends MethodName> {
  send(request: RequestOf<N>): void;
  /** Sends bytes as they are. */
  write(bytes: Uint8Array | string): void;
  /** Ends the requests. Responses may continue. */
  end(): void;
  cancel(): void;
  /** Stops reading responses, as a slow client does, until `resume`. */
  pause(): void;
  resume(): void;
  /** Returns the next response. @throws EtcdError if the stream has ended, with status 0 if it ended well. */
  next(): Promise<ResponseOf<N>>;
  /** The responses that `next` has not returned yet. */
  readonly received: ResponseOf<N>[];
  /** Resolves when the stream has ended, with its error if it has one. A broken stream or connection has status 14. */
  readonly ended: Promise<EtcdError | undefined>;
}

export const joined = (encoded: Buffer | Slices): Buffer =>
  Buffer.isBuffer(encoded) ? encoded : Buffer.concat([...encoded]);

/** The callbacks by which a protocol reports a call's progress. Only the first `onEnd` counts. */
interface Receiver {
  onMessage(message: object): void;
  onEnd(error?: EtcdError): void;
}

type Opened = { readonly body: Writable } & Pick<EtcdStream<"watch">, "cancel" | "pause" | "resume">;

const broken = (why: unknown): EtcdError => new EtcdError(Status.unavailable, `broken: ${String(why)}`);

/**
 * @example
 * const client = new EtcdClient({ port });
 * await client.call("put", { key: "a", value: "1" });
 * const watch = client.stream("watch");
 * watch.send({ createRequest: { key: "a" } });
 * await watch.next();
 * client.close();
 */
export class EtcdClient {
  /** The token of later calls. */
  token: string | undefined;
  readonly #options: EtcdClientOptions;
  readonly #open = new Set<Opened>();
  readonly #agent: Agent;
  #session: ClientHttp2Session | undefined;

  constructor(options: EtcdClientOptions) {
    this.#options = options;
    this.token = options.token;
    this.#agent = options.tls === undefined ? new Agent() : new HttpsAgent();
  }

  /** Makes a unary call. @throws EtcdError with the server's status and message. */
  async call<N extends MethodName>(
    name: N,
    request: RequestOf<N> = {} as RequestOf<N>,
    options: EtcdCallOptions = {},
  ): Promise<ResponseOf<N>> {
    const stream = this.stream(name, options);
    stream.send(request);
    stream.end();
    const session = this.#session;
    const error = await stream.ended;
    // As gRPC's own clients do, repeat a call that crossed a GOAWAY, which says that the server has not processed it.
    if (session?.closed === true && error?.message.includes("NGHTTP2_REFUSED_STREAM")) {
      return this.call(name, request, options);
    }
    if (error !== undefined) throw error;
    return stream.next();
  }

  /** Authenticates, and uses the token from then on. */
  async login(name: string, password: string): Promise<void> {
    this.token = (await this.call("authenticate", { name, password })).token;
  }

  /** Opens a stream. It also works for a unary method, to cancel the call or to send raw bytes. */
  stream<N extends MethodName>(name: N, options: EtcdCallOptions = {}): EtcdStream<N> {
    const method = METHODS[name];
    const isJson = this.#options.protocol === "json";
    const received: ResponseOf<N>[] = [];
    const waiting: (() => void)[] = [];
    let outcome: EtcdError | undefined;
    let resolveEnded: (error: EtcdError | undefined) => void;
    const ended = new Promise<EtcdError | undefined>((resolve) => (resolveEnded = resolve));
    const receiver: Receiver = {
      onMessage: (message) => {
        received.push(message as ResponseOf<N>);
        for (const wake of waiting.splice(0)) wake();
      },
      onEnd: (error) => {
        outcome ??= error ?? new EtcdError(Status.ok, "the stream has ended");
        this.#open.delete(opened);
        resolveEnded(error);
        for (const wake of waiting.splice(0)) wake();
      },
    };
    const headers = this.#headersOf({ ...this.#options, token: this.token, ...options }, isJson);
    const opened = isJson ? this.#openJson(method, headers, receiver) : this.#openGrpc(method, headers, receiver);
    this.#open.add(opened);
    const write = (bytes: Uint8Array | string): void => void opened.body.write(bytes);
    return {
      received,
      ended,
      write,
      pause: opened.pause,
      resume: opened.resume,
      send: (request) => write(joined((isJson ? encodeJson : encodeFrame)(method.request, request))),
      end: () => void opened.body.end(),
      cancel: () => {
        receiver.onEnd(new EtcdError(Status.cancelled, "cancelled by the client"));
        opened.cancel();
      },
      next: async () => {
        while (received.length === 0) {
          if (outcome !== undefined) throw outcome;
          await new Promise<void>((resolve) => void waiting.push(resolve));
        }
        return received.shift() as ResponseOf<N>;
      },
    };
  }

  /** Sends one HTTP/1.1 request: a POST if it has a body, and otherwise a GET. */
  http(
    path: string,
    body?: string,
    headers: OutgoingHttpHeaders = {},
  ): Promise<{ status: number; headers: IncomingHttpHeaders; text: string }> {
    return new Promise((resolve, reject) => {
      const request = this.#request(body === undefined ? "GET" : "POST", path, headers);
      request.on("error", reject).end(body);
      request.on("response", (response) => {
        let text = "";
        response.setEncoding("utf8").on("data", (chunk: string) => (text += chunk));
        response.on("end", () => resolve({ status: response.statusCode ?? 0, headers: response.headers, text }));
        response.on("error", reject);
      });
    });
  }

  close(): void {
    for (const opened of this.#open) opened.cancel();
    this.#session?.destroy();
    this.#agent.destroy();
  }

  #headersOf({ token, requiresLeader, timeoutMs, headers }: EtcdCallOptions, isJson: boolean): OutgoingHttpHeaders {
    return {
      ...(token !== undefined && { [isJson ? "authorization" : "token"]: token }),
      ...(requiresLeader && { [isJson ? "grpc-metadata-hasleader" : "hasleader"]: "true" }),
      ...(timeoutMs !== undefined && { "grpc-timeout": `${timeoutMs}m` }),
      ...headers,
    };
  }

  #request(method: string, path: string, headers: OutgoingHttpHeaders) {
    const { host = "127.0.0.1", port, tls } = this.#options;
    const options = { host, port, method, path, headers: { connection: "keep-alive", ...headers }, agent: this.#agent };
    const request = tls === undefined ? http1Request(options) : httpsRequest({ ...tls, ...options });
    return request.on("close", () => request.socket?.destroy());
  }

  #openGrpc(method: Method, headers: OutgoingHttpHeaders, { onMessage, onEnd }: Receiver): Opened {
    const { host = "127.0.0.1", port, tls } = this.#options;
    if (this.#session === undefined || this.#session.closed || this.#session.destroyed) {
      this.#session = connect(`${tls ? "https" : "http"}://${host}:${port}`, { ...tls, maxSessionMemory: 1000 });
      this.#session.on("error", () => {});
    }
    const grpc = { ":method": "POST", ":path": method.grpcPath, "content-type": "application/grpc", te: "trailers" };
    const body = this.#session.request({ ...grpc, ...headers });
    const deframer = new GrpcDeframer(method.response, NO_LIMITS);
    let trailers: IncomingHttpHeaders = {};
    const finish = (why: unknown): void => {
      const { "grpc-status": status, "grpc-message": text = "" } = trailers;
      if (status === undefined) {
        onEnd(broken(why));
      } else {
        onEnd(status === "0" ? undefined : new EtcdError(Number(status), decodeURIComponent(text as string)));
      }
    };
    body.on("response", (all) => (trailers = all)).on("trailers", (all: IncomingHttpHeaders) => (trailers = all));
    body.on("data", (chunk: Buffer) => {
      deframer.push(chunk);
      for (let message = deframer.next(); message !== undefined; message = deframer.next()) onMessage(message);
    });
    body.on("error", finish).on("close", () => finish(`code ${body.rstCode}`));
    body.on("end", () => "grpc-status" in trailers && finish("ended"));
    const cancel = (): void => body.close(constants.NGHTTP2_CANCEL);
    return { body, cancel, pause: () => void body.pause(), resume: () => void body.resume() };
  }

  #openJson(method: Method, headers: OutgoingHttpHeaders, { onMessage, onEnd }: Receiver): Opened {
    const body = this.#request("POST", `/v3/${method.jsonPaths[0]}`, headers);
    const onLine = (line: string): void => {
      const json = JSON.parse(line) as { result?: object; code?: number; message?: string; error?: unknown };
      const { grpc_code: status = json.code, message = json.message } = Object(json.error) as Record<string, never>;
      if (json.error !== undefined) {
        onEnd(new EtcdError(status as number, message as string));
      } else {
        onMessage(decodeJson(method.response, json.result ?? json, NO_LIMITS));
      }
    };
    let isPaused = false;
    let apply = (): void => {};
    body.on("error", (error) => onEnd(broken(error))).flushHeaders();
    body.on("response", (response) => {
      let rest = "";
      response.setEncoding("utf8").on("data", (chunk: string) => {
        const lines = chunk.split("\n");
        lines[0] = rest + lines[0];
        rest = lines.pop() as string;
        for (const line of lines) onLine(line);
      });
      response.on("error", (error) => onEnd(broken(error)));
      response.on("end", () => {
        if (rest !== "") onLine(rest);
        onEnd();
        body.destroy();
      });
      apply = () => void (isPaused ? response.pause() : response.resume());
      apply();
    });
    const setPaused = (value: boolean) => (): void => {
      isPaused = value;
      apply();
    };
    return { body, cancel: () => void body.destroy(), pause: setPaused(true), resume: setPaused(false) };
  }
}
