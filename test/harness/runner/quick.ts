/** The files of `npm run test:quick`. They start no process, open no socket and write no file, so they run on every platform. */
export const QUICK_FILES: readonly string[] = [
  "test/{2a,2b,2c,2d,3a,kvsrv,lock,rsm}.test.ts",
  "test/{runtime,labrpc,consensus,service}/*.test.ts",
  "test/raft/{commit,election,prevote,reads,replication,snapshot,transfer}.test.ts",
  "test/paxos/{acceptor,leadership,proposer}.test.ts",
  "test/kvraft/{clerk,coordination,server,store,streams}.test.ts",
];
