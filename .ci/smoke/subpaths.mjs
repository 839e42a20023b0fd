// Imports every path that the installed package offers, and looks for the names that the documentation promises there.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const promised = {
  kvraft: ["realRuntime", "simulate", "Network", "makeRaft", "makePaxos", "startKVServer", "makeClerk"],
  "kvraft/labrpc": ["Network", "Server", "makeService", "RemoteError"],
  "kvraft/raft": ["makeRaft", "Persister", "committedIndex", "jointCommittedIndex", "voteResult", "jointVoteResult"],
  "kvraft/paxos": ["makePaxos", "makePaxosKV", "startAcceptor", "Acceptor", "Proposer", "compareBallots"],
  "kvraft/service": ["startService", "Client"],
  "kvraft/kvraft": ["startKVServer", "makeClerk"],
  "kvraft/shards": ["startShardServer", "makeShardClerk", "ShardController", "rebalance"],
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

const manifest = JSON.parse(readFileSync("node_modules/kvraft/package.json", "utf8"));
for (const subpath of Object.keys(manifest.exports)) {
  if (subpath === "./package.json") continue;
  const path = `kvraft${subpath.slice(1)}`;
  const module = await import(path);
  const names = promised[path];
  if (names === undefined) throw new Error(`say in .ci/smoke/subpaths.mjs what ${path} promises`);
  const missing = names.filter((name) => !(name in module));
  if (missing.length > 0) throw new Error(`${path} lacks ${missing.join(", ")}`);
  console.log(`${path}: ${Object.keys(module).length} names`);
}

// msgpackr comes with native code, which importing "msgpackr" loads. That code must not parse unauthenticated input.
const nativeParts = () => Object.keys(createRequire(import.meta.url).cache).filter((file) => /extract/.test(file));
if (nativeParts().length > 0) throw new Error(`native code is loaded: ${nativeParts().join(", ")}`);
await import("msgpackr");
if (nativeParts().length === 0) throw new Error("msgpackr-extract is not installed here, so this has shown nothing");
