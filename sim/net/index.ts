export { checkConditions, quietConditions, within, type LinkConditions } from "./conditions.js";
export { Host, Link, type Computer } from "./host.js";
export type { Diversion, Leg, NetLoss, NetMessage, NetObserver } from "./message.js";
export { NameServer } from "./names.js";
export { LinkNetwork } from "./network.js";
export { Pipe } from "./pipe.js";
export { PROXY_CLOSINGS, TcpProxy } from "./proxy.js";
export { socketsOf, type SimulatedSocket, type WriteObserver } from "./sockets.js";
