import type { NodeAddress } from "./settings.js";

export { addressText } from "../../transport/index.js";

/** The inverse of `addressText`, for a node whose address is known. */
export function nodeOf({ id, address }: { readonly id: number; readonly address: string }): NodeAddress {
  const colon = address.lastIndexOf(":");
  return { id, host: address.slice(0, colon).replace(/^\[|\]$/g, ""), port: Number(address.slice(colon + 1)) };
}
