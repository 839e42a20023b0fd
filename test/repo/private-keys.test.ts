// @module-tag slow
// On a user's object, kvraft uses only documented names and the symbols of runtime/internal-keys.ts. The
// first test checks that in the declarations. The last ones watch running servers, and so also find a name that a cast
// hides.

import ts from "@typescript/typescript6";
import { describe, expect, test } from "vitest";

import { KvStore, makeClerk, OpKind, startKVServer } from "../../kvraft/internal.js";
import { makeRaft } from "../../raft/index.js";
import { startNode } from "../../server/index.js";
import { simulate } from "../../sim/index.js";
import { ServiceCluster } from "../../tools/labs/clusters/service-cluster.js";
import { listener, withNodes } from "../harness/sim/node-story.js";
import { socketsOf } from "../../sim/net/sockets.js";
import { SEED } from "../harness/runner/depth.js";
import { aliasChainOf, checker, ENTRY_POINTS, exportsOf, program } from "./entry-points.js";
import { walk } from "./tidy/tree.js";

/** kvraft reads the internal members of these types only on objects that it has made itself. */
const MADE_BY_KVRAFT = [
  // A `Client` creates these.
  "Call",
  "CallOwner",
  "CallQueue",
  "Claim",
  // A node opens its own storage. A user's persister is read as a `Storage`, whatever else it implements.
  "DurableStorage",
  // Only `connectTo` makes these, and no call takes one.
  "NodeEnd",
  // Only `members.list` makes these, and no call takes one.
  "MemberOverview",
  // Only a `RunRecorder` makes these.
  "RunRecord",
  // Only Raft and Paxos implement these. The option `engine` returns a `ReplicatedLog`.
  "Engine",
  "ReplicaCore",
  "ServerLog",
  // A node makes these for its own groups, ports and clients. No documented option takes one.
  "Cluster",
  "KvGuard",
  "Users",
  // These are decoded from replies and stored data, which cannot hold symbols.
  "ComparisonStatus",
  "Membership",
  "NodeStatus",
  "PeerStatus",
  "Placement",
  "ShardMapState",
  "UserRecord",
];
/** kvraft refuses unknown options, so all their names are its own. */
const SETTINGS = /Options$|^TransportTls$/;

const exported = ENTRY_POINTS.flatMap(({ file }) => exportsOf(file));
const declared = (symbol: ts.Symbol): ts.Symbol => aliasChainOf(symbol).at(-1)!;
const isInternal = (node: ts.Node): boolean => ts.getJSDocTags(node).some(({ tagName }) => tagName.text === "internal");

/** Returns the own and inherited members that are not internal. */
function documentedNamesOf(type: ts.Symbol): string[] {
  return checker
    .getDeclaredTypeOfSymbol(declared(type))
    .getProperties()
    .filter(({ declarations = [] }) => !declarations.some(isInternal))
    .map(({ name }) => name);
}

const types = program
  .getSourceFiles()
  .flatMap(({ fileName, statements }) => (fileName.includes("node_modules") ? [] : statements))
  .filter((node) => ts.isInterfaceDeclaration(node) || ts.isTypeAliasDeclaration(node));

test("no interface that a user can implement has an internal member with a string key", () => {
  const found = new Set<string>();
  for (const type of types.filter(({ name }) => !SETTINGS.test(name.text))) {
    walk(type, (node) => {
      if (ts.isTypeElement(node) && node.name && !ts.isComputedPropertyName(node.name) && isInternal(node)) {
        found.add(type.name.text);
      }
    });
  }
  expect([...found].sort()).toEqual(MADE_BY_KVRAFT.toSorted());
});

/** Records the undocumented names that are read on objects. */
class Spy {
  readonly undocumented = new Set<string>();

  on<T extends object>(typeName: string, object: T): T {
    const type =
      exported.find(({ name }) => name === typeName) ??
      checker.getSymbolAtLocation(types.find(({ name }) => name.text === typeName)!.name)!;
    const documented = documentedNamesOf(type);
    return new Proxy(object, {
      get: (_, key) => {
        if (typeof key === "string" && !documented.includes(key)) this.undocumented.add(`${typeName}.${key}`);
        return typeof object[key] === "function" ? object[key].bind(object) : object[key];
      },
    });
  }

  onRuntime({ clock, random }) {
    return this.on("Runtime", { clock: this.on("Clock", clock), random: this.on("Random", random) });
  }
}

describe("only documented names are read", () => {
  test("by a key/value server and its clerk", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const spy = new Spy();
      const cluster = new ServiceCluster(runtime, 3, (context) =>
        startKVServer({
          ...context,
          maxRaftState: 100,
          runtime: spy.onRuntime(runtime),
          persister: spy.on("Storage", context.persister),
          engine: (options) => spy.on("ReplicatedLog", makeRaft(options)),
        }),
      );
      const ends = cluster.clientEnds().map((end) => spy.on("ClientEnd", end));
      const clerk = makeClerk(ends, { runtime: spy.onRuntime(runtime) });
      await clerk.lock("lock");
      await clerk.append("k", "v");
      expect(await clerk.get("k")).toBe("v");
      expect([...spy.undocumented]).toEqual([]);
    }));

  test("by a node whose state machine is the program's", () =>
    withNodes(async (net) => {
      const spy = new Spy();
      const start = () =>
        startNode({
          nodes: [net.addressOf(1)],
          myid: 1,
          dataDir: "/data",
          secret: net.secret,
          runtime: spy.onRuntime(net.runtime),
          disk: spy.on("Disk", net.machine(1).disk.mount()),
          sockets: spy.on("Sockets", socketsOf(net.cluster.client(0))),
          logger: spy.on("Logger", listener().logger),
          stateMachines: { own: spy.on("StateMachine", new KvStore()) },
        });
      const first = await start();
      await first.rsm("own").submit([OpKind.put, "k", "v"]);
      await first.snapshot("own");
      await first.close();
      const second = await start();
      expect(await second.rsm("own").query("k")).toEqual(["v", 1]);
      // The comment of `Logger` documents this method of pino. As a member, it would make the type reject other
      // loggers.
      expect([...spy.undocumented]).toEqual(["Logger.child"]);
    }));
});
