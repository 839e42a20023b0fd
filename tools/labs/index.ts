export { decode, encode } from "../../runtime/index.js";
export type { Clock, Random, Runtime, TimerHandle } from "../../runtime/index.js";
export { makeService } from "../../labrpc/index.js";
export type { ClientEnd, Service } from "../../labrpc/index.js";
export type { ApplyMsg } from "../../consensus/index.js";
export { Channel } from "./channel.js";
export type * from "./contract.js";
