export { CALL_BYTES, WIRE_LIMITS } from "./limits.js";
export { listen, type GrpcHold, type ListenOptions, type WireServer } from "./listener.js";
export type { MetricsSource } from "./pages.js";
