// The two protocols of the etcd port, gRPC and the JSON gateway: how each carries metadata, messages and the status of
// a call.

import { STATUS_CODES, type IncomingHttpHeaders, type OutgoingHttpHeaders } from "node:http";

import { Status, type EtcdError } from "../errors.js";
import { chunkOf, LAST_CHUNK, slicedChunkOf } from "./chunks.js";
import type { MessageLimits } from "./decoding.js";
import { GrpcDeframer, JsonDeframer, type Deframer } from "./framing.js";
import { encodeJson } from "./json-encode.js";
import type { Http1Link, Link } from "./links.js";
import type { Method } from "./methods.js";
import { encodeFrame } from "./protobuf-encode.js";
import type { Slices } from "./slices.js";

export interface Protocol {
  /** Whether an empty body stands for a request in which every field has its default. */
  readonly allowsEmptyBody: boolean;
  metadata(headers: IncomingHttpHeaders, name: "token" | "hasleader"): string | undefined;
  deframer(method: Method, limits: MessageLimits): Deframer;
  encode(method: Method, message: object): Buffer | Slices;
  /** Sends the whole response of a unary call. */
  reply(link: Link, message: Buffer): void;
  /** Sends a response that consists of an error. */
  refuse(link: Link, error: EtcdError, isStream: boolean): void;
  /** Starts a response of several writes. */
  begin(link: Link): void;
  /** Ends a response after `begin`. */
  end(link: Link, error: EtcdError | undefined): void;
}

const GRPC_HEADERS = { "content-type": "application/grpc" };
const GRPC_OK = { "grpc-status": "0" };
/** A client closes the connection if the trailers exceed its limit, which is often 8 KiB. */
const MAX_GRPC_MESSAGE_LENGTH = 600;

function trailersOf({ status, message }: EtcdError): OutgoingHttpHeaders {
  // gRPC requires percent-encoding of "%" and of all bytes outside printable ASCII. HTTP forbids a space at either end.
  const text = Buffer.from(message.slice(0, MAX_GRPC_MESSAGE_LENGTH))
    .toString("latin1")
    .replace(/[^ -$&-~]|^ | $/g, (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`);
  return { "grpc-status": String(status), "grpc-message": text };
}

export const GRPC: Protocol = {
  allowsEmptyBody: false,
  metadata: (headers, name) => headers[name] as string | undefined,
  deframer: ({ request }, limits) => new GrpcDeframer(request, limits),
  encode: ({ response }, message) => encodeFrame(response, message),
  reply(link, message) {
    link.begin(GRPC_HEADERS, true);
    link.end(message, GRPC_OK);
  },
  refuse: (link, error) =>
    link.reply(200, { ...GRPC_HEADERS, "grpc-accept-encoding": "identity", ...trailersOf(error) }),
  begin: (link) => link.begin(GRPC_HEADERS, true),
  end: (link, error) => link.end(undefined, error === undefined ? GRPC_OK : trailersOf(error)),
};

export const JSON_HEADERS = { "content-type": "application/json", "x-content-type-options": "nosniff" };

const HTTP_STATUS: Record<number, number> = {
  [Status.cancelled]: 408,
  [Status.invalidArgument]: 400,
  [Status.deadlineExceeded]: 504,
  [Status.notFound]: 404,
  [Status.permissionDenied]: 403,
  [Status.resourceExhausted]: 429,
  [Status.failedPrecondition]: 412,
  [Status.outOfRange]: 400,
  [Status.unimplemented]: 501,
  [Status.unavailable]: 503,
  [Status.unauthenticated]: 401,
};

const httpStatusOf = (status: number): number => HTTP_STATUS[status] ?? 500;

export function errorBody({ status, message }: EtcdError): Buffer {
  return Buffer.from(JSON.stringify({ error: message, message, code: status }));
}

/** etcd 3.6 has the status in `code`. The other fields are those of 3.5, of which Patroni reads `grpc_code`. */
function streamErrorLine({ status, message }: EtcdError): Buffer {
  const httpCode = httpStatusOf(status);
  const error = { code: status, grpc_code: status, http_code: httpCode, message, http_status: STATUS_CODES[httpCode] };
  return Buffer.from(`${JSON.stringify({ error })}\n`);
}

export const GATEWAY: Protocol = {
  allowsEmptyBody: true,
  metadata: (headers, name) => headers[`grpc-metadata-${name}`] as string | undefined,
  deframer: ({ request }, limits) => new JsonDeframer(request, limits),
  encode: ({ response, isStream }, message) =>
    isStream ? encodeJson(response, message, '{"result":', "}\n") : encodeJson(response, message),
  reply: (link, message) => link.reply(200, JSON_HEADERS, message),
  refuse: (link, error, isStream) =>
    link.reply(httpStatusOf(error.status), JSON_HEADERS, isStream ? streamErrorLine(error) : errorBody(error)),
  begin: (link) => link.begin(JSON_HEADERS, false),
  end: (link, error) => link.end(error && streamErrorLine(error)),
};

/** The gateway for a stream over HTTP/1.1, in which each message is one chunk. */
export const CHUNKED_GATEWAY: Protocol = {
  ...GATEWAY,
  encode(method, message) {
    const encoded = GATEWAY.encode(method, message);
    if (Buffer.isBuffer(encoded)) return chunkOf(encoded);
    return slicedChunkOf(encoded, GATEWAY.encode(method, message) as Slices);
  },
  begin: (link) => (link as Http1Link).beginChunked(JSON_HEADERS),
  end: (link, error) =>
    link.end(error === undefined ? LAST_CHUNK : Buffer.concat([chunkOf(streamErrorLine(error)), LAST_CHUNK])),
};

const UNIT_MS: Record<string, number> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 };

/** Converts a `grpc-timeout` header to milliseconds. Returns NaN if it is malformed. */
export function timeoutMsOf(header: string): number {
  return /^\d{1,8}[HMSmun]$/.test(header) ? parseInt(header, 10) * (UNIT_MS[header.at(-1) as string] as number) : NaN;
}
