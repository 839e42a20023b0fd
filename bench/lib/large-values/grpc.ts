// A bare gRPC client for puts and gets of text, which talks to the leader.

import { once } from "node:events";
import { connect, type ClientHttp2Session } from "node:http2";

import { until } from "../../../tools/launcher/index.js";

interface TextClient {
  readonly put: (key: string, value: string) => Promise<unknown>;
  /** Resolves to the whole reply as text, which costs as much as decoding its value. */
  readonly get: (key: string) => Promise<string>;
}

const GRPC_HEADER_BYTES = 5;
const WINDOW_BYTES = 8 << 20;
const START_MS = 30_000;

const varint = (n: number): number[] => (n < 128 ? [n] : [(n & 127) | 128, ...varint(n >>> 7)]);

/** Sends a request whose fields 1, 2 and so on are these texts. */
async function request(session: ClientHttp2Session, method: string, ...texts: string[]): Promise<Buffer> {
  const fields = texts.flatMap((text, i) => {
    const bytes = Buffer.from(text);
    return [Buffer.from([((i + 1) << 3) | 2, ...varint(bytes.length)]), bytes];
  });
  const body = Buffer.concat([Buffer.alloc(GRPC_HEADER_BYTES), ...fields]);
  body.writeUInt32BE(body.length - GRPC_HEADER_BYTES, 1);
  const path = `/etcdserverpb.KV/${method}`;
  const stream = session.request({
    ":method": "POST",
    ":path": path,
    "content-type": "application/grpc",
    te: "trailers",
  });
  const chunks: Buffer[] = [];
  stream.on("data", (chunk: Buffer) => chunks.push(chunk));
  await once(stream.end(body), "end");
  if (chunks.length === 0) throw new Error(`the server has refused a ${method}`);
  return Buffer.concat(chunks);
}

async function isLeader(url: string): Promise<boolean> {
  const reply = await fetch(`${url}/v3/maintenance/status`, { method: "POST", body: "{}" }).catch(() => null);
  if (reply?.ok !== true) return false;
  const { leader, header } = (await reply.json()) as { leader?: string; header: { member_id: string } };
  return leader === header.member_id;
}

export async function connectToLeader(urls: readonly string[]): Promise<TextClient> {
  const find = async (): Promise<string | undefined> => urls[(await Promise.all(urls.map(isLeader))).indexOf(true)];
  const url = await until(START_MS, "a node leads", find);
  const session = connect(url, { settings: { initialWindowSize: WINDOW_BYTES }, maxSessionMemory: 200 });
  await once(session, "connect");
  session.setLocalWindowSize(WINDOW_BYTES);
  return {
    put: (key, value) => request(session, "Put", key, value),
    get: async (key) => (await request(session, "Range", key)).toString("latin1"),
  };
}
