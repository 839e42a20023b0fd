// One HTTP request and its response, with the same interface for HTTP/1.1 and HTTP/2.

import type { IncomingHttpHeaders, IncomingMessage, OutgoingHttpHeaders, ServerResponse } from "node:http";
import { constants, type ServerHttp2Stream } from "node:http2";
import type { Readable } from "node:stream";

export interface Link {
  readonly verb: string;
  readonly path: string;
  readonly host: string | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly body: Readable;
  /** Calls `listener` when the response is complete or the client has gone. */
  onClose(listener: () => void): void;
  /** Sends a whole response. The rest of the request is discarded. */
  reply(status: number, headers: OutgoingHttpHeaders, body?: Buffer): void;
  /** Starts a response with status 200. */
  begin(headers: OutgoingHttpHeaders, hasTrailers: boolean): void;
  /** Calls `onWritten` when the bytes have left this process, or never will. */
  write(bytes: Buffer, onWritten: () => void): void;
  /** Ends a response after `begin`. The rest of the request is discarded. */
  end(last?: Buffer, trailers?: OutgoingHttpHeaders): void;
  /** Breaks off the response, and frees what is queued for it. */
  reset(): void;
}

export const ignore = (): void => {};

export class Http1Link implements Link {
  readonly verb: string;
  readonly path: string;
  readonly host: string | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly body: IncomingMessage;
  readonly #response: ServerResponse;

  constructor(request: IncomingMessage, response: ServerResponse) {
    this.verb = request.method ?? "";
    this.path = request.url ?? "";
    this.host = request.headers.host;
    this.headers = request.headers;
    this.body = request;
    this.#response = response.on("error", ignore);
  }

  onClose(listener: () => void): void {
    this.#response.on("close", listener);
  }

  reply(status: number, headers: OutgoingHttpHeaders, body?: Buffer): void {
    this.#response.writeHead(status, { ...headers, "content-length": body?.length ?? 0 });
    this.end(body);
  }

  begin(headers: OutgoingHttpHeaders): void {
    this.#response.writeHead(200, headers);
  }

  /** Whether the client accepts a chunked response, which one of HTTP/1.0 does not. */
  get acceptsChunks(): boolean {
    return this.#response.useChunkedEncodingByDefault;
  }

  /** Like `begin`, but the caller frames the chunks of the body, including the last one (chunks.ts). */
  beginChunked(headers: OutgoingHttpHeaders): void {
    this.begin(headers);
    // The headers have announced the coding, so this only stops node:http from framing each write.
    this.#response.chunkedEncoding = false;
  }

  write(bytes: Buffer, onWritten: () => void): void {
    this.#response.write(bytes, onWritten);
  }

  end(last?: Buffer): void {
    this.#response.end(last);
    this.body.resume();
  }

  reset(): void {
    this.body.socket.destroy();
  }
}

const WITH_TRAILERS = { waitForTrailers: true, sendDate: false };

export class Http2Link implements Link {
  readonly verb: string;
  readonly path: string;
  readonly host: string | undefined;
  readonly headers: IncomingHttpHeaders;
  readonly body: ServerHttp2Stream;

  constructor(stream: ServerHttp2Stream, headers: IncomingHttpHeaders) {
    this.verb = (headers[":method"] as string | undefined) ?? "";
    this.path = (headers[":path"] as string | undefined) ?? "";
    this.host = (headers[":authority"] as string | undefined) ?? headers.host;
    this.headers = headers;
    this.body = stream.on("error", ignore);
  }

  /** A stream that the client has reset throws on use, even before its `close` event. */
  get #isOpen(): boolean {
    return !this.body.destroyed && !this.body.closed;
  }

  onClose(listener: () => void): void {
    // If the client resets a paused stream, `close` waits until the stream has been read, and only `aborted` comes at
    // once.
    this.body.on("close", listener).on("aborted", listener);
  }

  reply(status: number, headers: OutgoingHttpHeaders, body?: Buffer): void {
    if (!this.#isOpen) return;
    const endStream = body === undefined || this.verb === "HEAD";
    this.body.respond({ ":status": status, ...headers }, { endStream });
    if (endStream) {
      this.#stopRequest();
    } else {
      this.end(body);
    }
  }

  begin(headers: OutgoingHttpHeaders, hasTrailers: boolean): void {
    if (this.#isOpen) this.body.respond(headers, hasTrailers ? WITH_TRAILERS : undefined);
  }

  write(bytes: Buffer, onWritten: () => void): void {
    if (this.#isOpen) this.body.write(bytes, onWritten);
  }

  end(last?: Buffer, trailers?: OutgoingHttpHeaders): void {
    if (!this.#isOpen) return;
    if (trailers === undefined) return void this.body.end(last, () => this.#stopRequest());
    this.body.on("wantTrailers", () => {
      if (!this.#isOpen) return;
      this.body.sendTrailers(trailers);
      this.#stopRequest();
    });
    this.body.end(last);
  }

  /** Tells a client that is still sending to stop (RFC 9113 §8.1), so that the stream closes. */
  #stopRequest(): void {
    if (this.body.readableEnded) return;
    this.body.resume();
    // Node submits trailers in the next turn of the event loop, and the reset must follow them.
    setImmediate(() => this.#isOpen && this.body.state.remoteClose !== 1 && this.body.close());
  }

  reset(): void {
    // etcd's Go client reopens its watches after this code, and gives them up after most others.
    if (this.#isOpen) this.body.close(constants.NGHTTP2_INTERNAL_ERROR);
    this.body.destroy();
  }
}
