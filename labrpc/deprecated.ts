// The deprecated names of "kvraft/labrpc". The comment on each name gives its replacement.

export {
  /** @deprecated Use `ClientEnd.call` on a `Network`, or `listen` and `connectTo` of "kvraft/server". */
  carryOut,
  /** @deprecated Use `ClientEnd.call` on a `Network`, or `listen` and `connectTo` of "kvraft/server". */
  checkMethod,
  /** @deprecated Use `ClientEnd.call` on a `Network`, or `listen` and `connectTo` of "kvraft/server". */
  encodeRequest,
  /** @deprecated Use `ClientEnd.call` on a `Network`, or `listen` and `connectTo` of "kvraft/server". */
  serve,
} from "./serve.js";
