import { connect as connectSocket } from "node:net";

import { FrameKind } from "../../transport/frames.js";
import { encodeHello } from "../../transport/handshake.js";
import { CLUSTER } from "../transport/world.js";

export const MB = 1 << 20;

/** Encodes a frame. If `length` exceeds the length of the body, the frame is incomplete. */
export function frame(kind: number, body: Uint8Array, length = body.length): Buffer {
  const head = Buffer.alloc(9);
  head.writeUInt32BE(length + 5);
  head[4] = kind;
  return Buffer.concat([head, body]);
}

/** The hello frame of a client or a node in a cluster without a secret. */
export function introduction(nodeId = ""): Buffer {
  const role = nodeId === "" ? "client" : "peer";
  const names = { clusterId: CLUSTER, role, name: nodeId, expectNodeId: "", proving: "none" } as const;
  const hello = encodeHello({ ...names, maxFrameBytes: 17 * MB, nonce: new Uint8Array(32), engine: "raft" });
  return Buffer.concat([frame(FrameKind.hello, hello), frame(FrameKind.proof, new Uint8Array(0))]);
}

/** An admitted client or node that can send arbitrary bytes. */
export async function intrude(
  port: number,
  bytes: Buffer,
  nodeId?: string,
): Promise<{ isClosed: boolean; write(more: Buffer): void }> {
  const socket = connectSocket(port, "127.0.0.1");
  const state = { isClosed: false, write: (more: Buffer) => void socket.write(more) };
  socket.on("error", () => {});
  socket.on("close", () => (state.isClosed = true));
  socket.write(Buffer.concat([introduction(nodeId), bytes]));
  socket.resume();
  await new Promise<void>((resolve) => void socket.once("data", () => resolve()));
  return state;
}
