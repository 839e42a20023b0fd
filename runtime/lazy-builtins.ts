// Node's modules that are slow to load, and that many programs never use. Each is loaded at its first use.

import type * as Http from "node:http";
import type * as Net from "node:net";
import type * as Tls from "node:tls";

export const nodeHttp = (): typeof Http => process.getBuiltinModule("node:http");
export const nodeNet = (): typeof Net => process.getBuiltinModule("node:net");
export const nodeTls = (): typeof Tls => process.getBuiltinModule("node:tls");

export function isIP(text: string): number {
  return nodeNet().isIP(text);
}

export function crc32(data: string | Uint8Array, start?: number): number {
  return process.getBuiltinModule("node:zlib").crc32(data, start);
}
