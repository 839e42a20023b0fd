// The rules for single ids. test/security/certificates/numeric-certificates.test.ts walks the procedures on real nodes.

import { expect, test } from "vitest";

import { KnownNodes } from "../../../../server/node/ports/known-nodes.js";

const AS_CLIENT = { isNode: false, clusterIdentity: null };
const AS_NODE = { isNode: true, clusterIdentity: null };
const FROM_MAP = { isNode: false, clusterIdentity: "own" };
const ENROLLED = { enrollment: { member: ["store", "east"] }, isSharded: true };

/** Node 1 has TLS. Node 2 is a founder, 3 is in the log, 4 is desired, 5 was removed and 6 is in a shard group. */
function node({ leader = 1, store = {}, isCurrent = true, keyring = {}, system = {}, instanceId = null } = {}) {
  const list = { members: [{ id: 3 }] };
  const raft = {
    members: () => ({ committed: list, latest: list }),
    leaderHint: () => leader,
    service: { name: "Raft" },
  };
  const groups = new Map([["kv", { name: "kv", raft, service: { isCurrent }, kv: { group: store } }]]);
  const identity = { founders: [2], clusterIdentity: "own", instanceId };
  const parts = { config: { nodes: [{ id: 1 }] }, identity, groups, listed: groups, keyring: { tls: {}, ...keyring } };
  const target = { members: [{ id: 4 }], removed: [5] };
  const state = { target, mapAcks: new Map([["kv", {}]]), list: () => [{ name: "default" }], ...system };
  return new KnownNodes(parts, state, { has: (id) => id === "6", refresh: () => true });
}

test("only the ids of nodes are known, unless a secret or a name marks the nodes", () => {
  const ids = ["1", "2", "3", "4", "5", "6"];
  expect([...ids, "7", "01"].filter((id) => node().isKnown(id))).toEqual(ids);
  for (const keyring of [{ secret: "s" }, { tls: { nodeName: "{id}" } }, { tls: undefined }]) {
    expect(node({ keyring }).isKnown("7")).toBe(true);
  }
});

test("an unknown peer may ask for the members, and lead a group that has no other leader", () => {
  const routes = ["node/Joining.Standing", "node/Node.ChangeUsers", "kv/KVServer.Request", "kv/Raft.AppendEntries"];
  const allowed = (leader) => routes.filter((route) => node({ leader }).mayCall("7", route));
  expect(allowed(1)).toEqual(["node/Joining.Standing"]);
  for (const leader of [null, 7]) expect(allowed(leader)).toEqual(["node/Joining.Standing", "kv/Raft.AppendEntries"]);
});

test.each([
  ["an empty cluster", {}, [AS_NODE]],
  ["a cluster with keys", { store: { hasPlainData: true } }, []],
  ["a cluster with users", { system: { list: () => [{ name: "web" }] } }, []],
  ["a cluster that may only look empty", { isCurrent: false }, []],
  ["the map's cluster", { store: { ...ENROLLED, mapOf: "store" } }, []],
  ["a shard group", { store: ENROLLED }, [AS_NODE, FROM_MAP]],
  ["a group of an old map", { store: ENROLLED, system: { mapAcks: new Map() } }, [AS_CLIENT, AS_NODE, FROM_MAP]],
  ["a restored group", { store: ENROLLED, system: { mapAcks: new Map() }, instanceId: "r" }, [AS_NODE, FROM_MAP]],
  ["a group that lags", { store: ENROLLED, system: { mapAcks: new Map() }, isCurrent: false }, [AS_NODE, FROM_MAP]],
])("the claims with which %s admits an unknown id", (_what, state, admitted) => {
  const claims = [undefined, AS_CLIENT, AS_NODE, FROM_MAP];
  expect(claims.filter((claim) => node(state).refusalOf(["7"], claim) === null)).toEqual(admitted);
});

test("a node that lags tells an unknown id to try again", () => {
  expect([true, false].map((isCurrent) => node({ isCurrent }).refusalOf(["7"]).reason)).toEqual(["auth", "busy"]);
});
