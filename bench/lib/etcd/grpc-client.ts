// A minimal etcd client, of which the benchmark `connections` opens thousands.

import { once } from "node:events";
import { connect, type ClientHttp2Session, type IncomingHttpHeaders } from "node:http2";

/** The protobuf encoding of a PutRequest with the key "k" and the value "v", behind gRPC's length prefix. */
const PUT = Buffer.from("\0\0\0\0\x06\x0a\x01k\x12\x01v", "latin1");

/**
 * One gRPC connection to etcd's API. Like etcd's Go client by default, it sends no keep-alive pings. It never
 * reconnects.
 */
export class GrpcClient {
  readonly #session: ClientHttp2Session;

  constructor(url: string, onLost: () => void) {
    // An error also fails the open call, and closes the session.
    this.#session = connect(url).on("error", () => {});
    this.#session.once("close", onLost);
  }

  async put(): Promise<void> {
    const stream = this.#session.request({
      ":method": "POST",
      ":path": "/etcdserverpb.KV/Put",
      "content-type": "application/grpc",
      te: "trailers",
    });
    const reply: IncomingHttpHeaders = {};
    for (const event of ["response", "trailers"]) {
      stream.once(event, (headers: IncomingHttpHeaders) => Object.assign(reply, headers));
    }
    await once(stream.end(PUT).resume(), "close");
    if (reply["grpc-status"] !== "0") throw new Error(`a put has failed: ${JSON.stringify(reply)}`);
  }

  close(): void {
    this.#session.destroy();
  }
}
