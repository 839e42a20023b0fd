// The entry point for other modules of this repository. Unlike index.ts, it is not published.

export * from "./index.js";
export { callPeer } from "./call-peer.js";
export { End } from "./call.js";
export { Refusals } from "./refusals.js";
export { slowLinkOf, type SlowLink } from "./types.js";
export { carryOut, checkHint, checkMethod, encodeRequest, serve } from "./serve.js";
export type { Services } from "./serve.js";
