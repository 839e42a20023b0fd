// Runs a Node program from its entry file on a simulated machine. Only `cluster.run` loads this folder and its parsers.
//
//   boot.ts        one run of the program, from its start to its exit
//   loader.ts      its modules, with resolve, compile, module-syntax and import-checks
//   process.ts     its process and globals
//   builtins.ts    its Node modules, with files, zlib and crypto
//   store.ts       the modules of kvraft that it imports
//   fetch.ts       fetch, also for the test's body
//   typescript.ts  its TypeScript, with tsconfig

export { Boot, type BootContext, type ServiceSpec } from "./boot.js";
export { fetchOver } from "./fetch.js";
export type { StoreAccess } from "./store.js";
