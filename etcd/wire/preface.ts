// Reads the start of a connection to the etcd port without TLS, to tell HTTP/2 from HTTP/1.1 and to repair the first
// request of an old client.
//
// For Status and Defragment, etcd's Go client 3.4 opens a connection whose `:authority` is the endpoint as written,
// such as "http://host:2379". node:http2 resets that stream before any listener sees it. So the slashes become hyphens
// first, which keeps the header's length in Huffman code and in the HPACK table. The client sends no request before the
// server's SETTINGS. It therefore gets an empty SETTINGS frame from here, whose acknowledgement is removed again
// because node:http2 does not expect it.

import type { Socket } from "node:net";

const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
const FRAME_HEADER_BYTES = 9;
const EMPTY_SETTINGS = Buffer.from("000000040000000000", "hex");
const SETTINGS_ACK = Buffer.from("000000040100000000", "hex");
const HEADERS_TYPE = 1;
/** The offset of the type in a frame's header. */
const TYPE_OFFSET = 3;
/** Go's gRPC client sends exactly this, and then waits. */
const GO_OPENING = Buffer.concat([PREFACE, EMPTY_SETTINGS]);
/** In HPACK, this byte starts a new value of `:authority`, and the next one is the value's length. */
const AUTHORITY = 0x41;
/**
 * The Huffman codes of "http://" and "http:--". Each has 41 bits, and the last bit, which is the same in both, is left
 * out.
 */
const WITH_SLASHES = Buffer.from("9d29aee30c", "hex");
const WITH_HYPHENS = Buffer.from("9d29aee2cb", "hex");
/**
 * A client acknowledges SETTINGS at once, so it cannot have sent more than its flow control window and a few headers
 * before.
 */
const MAX_EARLY_BYTES = 128 << 10;

export interface PrefaceListener {
  /** The client has sent the opening of Go's gRPC client, and waits for the SETTINGS frame that `answer` sends. */
  onGoOpening(answer: () => void): void;
  /** The client has shown that it speaks HTTP/2, and may now stay idle. */
  onAcknowledged(): void;
  /** The socket is paused, and the bytes that were read are back in it. */
  onProtocol(isHttp2: boolean): void;
}

export function readPreface(socket: Socket, listener: PrefaceListener): void {
  let bytes = Buffer.alloc(0);
  /** The offset of the first frame after the client's opening that has not been looked at, or 0 before that opening. */
  let next = 0;
  let isAcknowledged = false;
  const finish = (isHttp2: boolean): void => {
    socket.off("data", onData).pause().unshift(bytes);
    listener.onProtocol(isHttp2);
  };
  const onData = (chunk: Buffer): void => {
    bytes = Buffer.concat([bytes, chunk]);
    if (next === 0) {
      if (!bytes.equals(GO_OPENING.subarray(0, bytes.length))) return finish(bytes.toString("latin1", 0, 3) === "PRI");
      if (bytes.length < GO_OPENING.length) return;
      next = bytes.length;
      listener.onGoOpening(() => socket.write(EMPTY_SETTINGS));
      return;
    }
    for (let frame = frameAt(bytes, next); frame !== undefined; frame = frameAt(bytes, next)) {
      if (!isAcknowledged && frame.equals(SETTINGS_ACK)) {
        bytes = Buffer.concat([bytes.subarray(0, next), bytes.subarray(next + frame.length)]);
        isAcknowledged = true;
        listener.onAcknowledged();
        continue;
      }
      if (frame[TYPE_OFFSET] === HEADERS_TYPE) repairAuthority(frame);
      next += frame.length;
    }
    if (isAcknowledged && next > GO_OPENING.length) {
      finish(true);
    } else if (bytes.length > MAX_EARLY_BYTES) {
      socket.destroy();
    }
  };
  socket.on("data", onData);
}

/** Returns the frame at an offset, if it is complete. */
function frameAt(bytes: Buffer, offset: number): Buffer | undefined {
  if (bytes.length < offset + FRAME_HEADER_BYTES) return undefined;
  const end = offset + FRAME_HEADER_BYTES + bytes.readUIntBE(offset, 3);
  return bytes.length < end ? undefined : bytes.subarray(offset, end);
}

function repairAuthority(frame: Buffer): void {
  const at = frame.indexOf(WITH_SLASHES, FRAME_HEADER_BYTES + 2);
  if (at >= 0 && frame[at - 2] === AUTHORITY) WITH_HYPHENS.copy(frame, at);
}
