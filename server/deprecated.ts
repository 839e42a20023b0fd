// The deprecated names of "kvraft/server". The comment on each name gives its replacement.

export { ForwardedError } from "./deprecated-options.js";
