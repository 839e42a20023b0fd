// Imports every path that the installed package offers, and looks for the names that the documentation promises there.
import { readdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";

const promised = {
  kvraft: ["realRuntime", "simulate", "Network", "makeRaft", "makePaxos", "startKVServer", "makeClerk"],
  "kvraft/labrpc": ["Network", "Server", "makeService", "RemoteError"],
  "kvraft/raft": ["makeRaft", "Persister", "committedIndex", "jointCommittedIndex", "voteResult", "jointVoteResult"],
  "kvraft/paxos": ["makePaxos", "makePaxosKV", "startAcceptor", "Proposer", "compareBallots"],
  "kvraft/service": ["startService", "Client"],
  "kvraft/kvraft": ["startKVServer", "makeClerk"],
  "kvraft/queue": ["openQueue"],
  "kvraft/shards": ["startShardServer", "makeShardClerk", "ShardController", "rebalance"],
  "kvraft/testing": ["simulateStore", "checkStateMachine", "SeedFailedError"],
  "kvraft/labs": ["makeService", "Channel", "encode", "decode"],
  "kvraft/server": ["openStore", "startNode", "connect", "openStorage", "PaxosNode", "PaxosClient"],
  "kvraft/keyv": ["KeyvKvraft"],
  "kvraft/unstorage": ["kvraftDriver"],
  "kvraft/express-session": ["sessionStore"],
  "kvraft/express-rate-limit": ["RateLimitStore"],
  "kvraft/sim": [
    "simulate",
    "SimulationDeadlock",
    "checkLinearizable",
    "realRuntime",
    "startCluster",
    "HistoryRecorder",
    "RunRecorder",
    "inspectorHtml",
  ],
};

const require = createRequire(import.meta.url);
const errors = new Map();
const manifest = JSON.parse(readFileSync("node_modules/kvraft/package.json", "utf8"));
for (const subpath of Object.keys(manifest.exports)) {
  if (subpath === "./package.json") continue;
  const path = `kvraft${subpath.slice(1)}`;
  const module = await import(path);
  const names = promised[path];
  if (names === undefined) throw new Error(`say in test/package/smoke/subpaths.mjs what ${path} promises`);
  const missing = names.filter((name) => !(name in module));
  if (missing.length > 0) throw new Error(`${path} lacks ${missing.join(", ")}`);
  for (const [name, value] of Object.entries(module)) {
    if (require(path)[name] !== value) throw new Error(`import and require give two copies of ${name} of ${path}`);
    if (!(value?.prototype instanceof Error)) continue;
    if ((errors.get(value.name) ?? value) !== value) throw new Error(`${path} has a second copy of ${name}`);
    errors.set(value.name, value);
  }
  console.log(`${path}: ${Object.keys(module).length} names`);
}

const chunks = "node_modules/kvraft/dist/bundle/esm";
const notices = readdirSync(chunks)
  .flatMap((file) => readFileSync(`${chunks}/${file}`, "utf8").match(/^\/\*!\n[^]*(Copyright|License)/gm) ?? [])
  .join("");
// The build has inlined these. msgpackr would also bring native code, which must not parse unauthenticated input.
const inlined = ["@exodus/bytes", "commander", "croner", "jsonc-parser", "msgpackr", "prom-client"];
for (const name of inlined) {
  if (name in manifest.dependencies) throw new Error(`${name} is inlined, and need not be installed`);
  if (!notices.includes(`\n${name}@`)) throw new Error(`the copy of ${name} lacks its licence`);
}
// With a copy in the chunks, an update of the installed library would have no effect.
for (const name of Object.keys(manifest.dependencies)) {
  if (notices.includes(`\n${name}@`)) throw new Error(`${name} is installed, and need not be inlined`);
}
