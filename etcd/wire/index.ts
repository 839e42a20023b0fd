export type { OnCall } from "./exchange.js";
export { CALL_BYTES, WIRE_LIMITS, type WireLimits } from "./limits.js";
export { listen, type ListenOptions, type WireServer } from "./listener.js";
export type { MetricsSource } from "./pages.js";
export type { MethodName } from "./methods.js";
