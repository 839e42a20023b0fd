// @module-tag slow
// On a user's object or subclass, kvraft uses only documented names and the symbols of runtime/internal-keys.ts. The
// first tests check that in the declarations. The last ones watch running servers, and so also find a name that a cast
// hides.

import ts from "@typescript/typescript6";
import { describe, expect, test } from "vitest";

import { KvStore, makeClerk, OpKind, startKVServer } from "../../kvraft/index.js";
import { makeRaft } from "../../raft/index.js";
import { startNode } from "../../server/index.js";
import { Client, ReplicatedService, Rsm, Sessions } from "../../service/index.js";
import { simulate } from "../../sim/index.js";
import { ServiceCluster } from "../../tools/labs/clusters/service-cluster.js";
import { listener, withNodes } from "../harness/sim/node-story.js";
import { socketsOf } from "../../sim/net/sockets.js";
import { SEED } from "../harness/runner/depth.js";
import { aliasChainOf, checker, ENTRY_POINTS, exportsOf, isValue, program } from "./entry-points.js";
import { walk } from "./tidy/tree.js";

/** kvraft reads the internal members of these types only on objects that it has made itself. */
const MADE_BY_KVRAFT = [
  // A `Client` creates these. A subclass gets a call in `begin`, and can only pass it on.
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
  // Only Raft and Paxos implement these. The option `engine` returns a `ReplicatedLog`.
  "Engine",
  "ReplicaCore",
  "ServerLog",
  // These are decoded from replies and stored data, which cannot hold symbols.
  "ComparisonStatus",
  "Membership",
  "NodeStatus",
  "PeerStatus",
  "Placement",
  "ShardMapState",
  "UserRecord",
];
/**
 * kvraft reports unknown options, so all their names are its own. If a subclass may add options, the type lists the
 * reserved names.
 */
const SETTINGS = /Options$|^TransportTls$/;

const exported = ENTRY_POINTS.flatMap(({ file }) => exportsOf(file));
const declared = (symbol: ts.Symbol): ts.Symbol => aliasChainOf(symbol).at(-1)!;
const isInternal = (node: ts.Node): boolean => ts.getJSDocTags(node).some(({ tagName }) => tagName.text === "internal");

/** Returns the own and inherited members that have a string as their key. */
function namesOf(type: ts.Symbol, kind: "internal" | "documented"): string[] {
  return checker
    .getDeclaredTypeOfSymbol(declared(type))
    .getProperties()
    .filter(({ declarations = [] }) => declarations.some(isInternal) === (kind === "internal"))
    .flatMap(({ name }) => (/^(__@|#)/.test(name) ? [] : name));
}

/** Returns the name in `this.name` or `const { name } = this`, unless it is only assigned. */
function nameReadOnThis(node: ts.Node): string | undefined {
  const { parent } = node;
  if (ts.isBindingElement(node) && parent.parent.initializer?.kind === ts.SyntaxKind.ThisKeyword) {
    return (node.propertyName ?? node.name).getText();
  }
  if (!ts.isPropertyAccessExpression(node) || node.expression.kind !== ts.SyntaxKind.ThisKeyword) return undefined;
  const isAssigned = ts.isBinaryExpression(parent) && parent.left === node && parent.operatorToken.getText() === "=";
  return isAssigned ? undefined : node.name.text;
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

test("no exported class reads an internal member of its own by a string key", () => {
  const found = new Set<string>();
  for (const symbol of exported.filter(isValue).map(declared)) {
    if (!(symbol.flags & ts.SymbolFlags.Class)) continue;
    const internal = namesOf(symbol, "internal");
    walk(symbol.valueDeclaration!, (node) => {
      if (internal.includes(nameReadOnThis(node)!)) found.add(symbol.name);
    });
  }
  // Only `startNode` can start a node, so no subclass of it ever runs.
  expect([...found]).toEqual(["KvNode"]);
});

// Other modules read the internal getters only on instances that kvraft has constructed, so a subclass may replace
// them.
test.each([KvStore, Client, ReplicatedService, Rsm, Sessions])(
  "a subclass of $name can use the internal names for its own members",
  (Base) => {
    const type = exported.find((symbol) => symbol.name === Base.name && isValue(symbol))!;
    for (const name of namesOf(type, "internal")) {
      expect(name in Base.prototype, `the field ${name} would hide a subclass's method`).toBe(true);
      const instance = Object.create(Base.prototype);
      instance[name] = "own";
      expect(instance[name]).toBe("own");
    }
  },
);

/** Records the undocumented names that are read on objects. */
class Spy {
  readonly undocumented = new Set<string>();

  on<T extends object>(typeName: string, object: T): T {
    const type =
      exported.find(({ name }) => name === typeName) ??
      checker.getSymbolAtLocation(types.find(({ name }) => name.text === typeName)!.name)!;
    const documented = namesOf(type, "documented");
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
          guard: spy.on("KvGuard", { command: () => null, question: () => null }),
        }),
      );
      const ends = cluster.clientEnds().map((end) => spy.on("ClientEnd", end));
      const clerk = makeClerk(ends, { runtime: spy.onRuntime(runtime) });
      await clerk.lock("lock");
      await clerk.append("k", "v");
      expect(await clerk.get("k")).toBe("v");
      expect([...spy.undocumented]).toEqual([]);
    }));

  test("by a node whose state machine is a subclass of KvStore", () =>
    withNodes(async (net) => {
      const spy = new Spy();
      const internal = namesOf(
        exported.find(({ name }) => name === "KvStore")!,
        "internal",
      );
      const start = () => {
        const store = new KvStore();
        for (const name of internal) Object.defineProperty(store, name, { get: () => spy.undocumented.add(name) });
        return startNode({
          nodes: [net.addressOf(1)],
          myid: 1,
          dataDir: "/data",
          secret: net.secret,
          runtime: spy.onRuntime(net.runtime),
          disk: spy.on("Disk", net.machine(1).disk.mount()),
          sockets: spy.on("Sockets", socketsOf(net.cluster.client(0))),
          logger: spy.on("Logger", listener().logger),
          stateMachines: { own: spy.on("StateMachine", store) },
        });
      };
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
