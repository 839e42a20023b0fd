// @module-tag slow

// The errors that a program gets for ordinary mistakes with a state machine of its own.

import { expect, test } from "vitest";

import { connectTo } from "../../../../../server/index.js";
import { Client } from "../../../../../service/index.js";
import { socketsOf } from "../../../../../sim/internal.js";
import type { NodeCluster } from "../../../../../tools/sweep/nodes/index.js";
import { withNodes } from "../../../../harness/sim/node-story.js";
import { Sum } from "../../../../harness/sim/sum.js";

/** Starts the nodes with the group "sum", whose methods `changes` replaces. */
async function start(net: NodeCluster, changes: object = {}, settings: object = {}): Promise<void> {
  const machines = () => ({
    stateMachines: { sum: Object.assign(new Sum(), changes) },
    groupSettings: { sum: settings },
  });
  await Promise.all(net.ids.map((id) => net.start(id, machines())));
  await net.leader("sum");
}

function endsOf(net: NodeCluster) {
  const { runtime, secret } = net;
  const common = { runtime, secret, sockets: socketsOf(net.cluster.client(9)), as: "client" } as const;
  const { clusterId } = net.node(1).status();
  return net.addresses.map(({ host, port }) => connectTo({ ...common, clusterId, host, port }));
}

const failure = (code: string, text: string) => ({ code, message: expect.stringContaining(text) });

test("a client of a group that is not open is told of isOpen, and of nothing that only peers may call", () =>
  withNodes(async (net) => {
    await start(net);
    const servers = endsOf(net);
    const submit = (name: string) => new Client({ name, servers, runtime: net.runtime }).submit(1);
    await expect(submit("sum/Group")).rejects.toMatchObject(failure("UNKNOWN_SERVICE", "groupSettings.sum.isOpen"));
    await expect(submit("sum")).rejects.toMatchObject(failure("UNKNOWN_SERVICE", '"ledger/Group"'));
    for (const name of ["users/Group", "sum/Raft", "sum/Replica"]) {
      await expect(submit(name)).rejects.toMatchObject(failure("UNKNOWN_SERVICE", "known services: none"));
    }
  }));

test.each([
  ["as", undefined],
  ["as", null],
  ["runtime", undefined],
])("connectTo names the option %s if it is %s", (name, value) =>
  withNodes(async (net) => {
    const { host, port } = net.addressOf(1);
    const sockets = socketsOf(net.cluster.client(9));
    const options = { runtime: net.runtime, sockets, host, port, clusterId: "c", as: "client", [name]: value } as const;
    expect(() => connectTo(options)).toThrow(expect.objectContaining({ code: "INVALID_ARGUMENT", field: name }));
  }),
);

test("a client whose servers are addresses fails its calls, and works once they are endpoints", () =>
  withNodes(async (net) => {
    await start(net, {}, { isOpen: true });
    const servers: unknown[] = [...net.addresses];
    const client = new Client({ name: "sum/Group", servers: servers as never, runtime: net.runtime });
    const refusal = { ...failure("INVALID_ARGUMENT", "connectTo"), maybeApplied: false };
    await expect(client.submit(1)).rejects.toMatchObject(refusal);
    await expect(client.query("total" as never)).rejects.toMatchObject(refusal);
    await net.runtime.clock.sleep(5000);
    servers.splice(0, 3, ...endsOf(net));
    expect(await client.submit(2)).toBe(2);
  }));

test("a result that is not plain data fails its own call with the field's name, through any node", () =>
  withNodes(async (net) => {
    const results = [{ a: undefined }, 1, { rows: [new Map()] }, Promise.resolve(), { ["k".repeat(1000)]: undefined }];
    await start(net, { apply: (index: number) => results[index] }, { isOpen: true });
    const remote = endsOf(net).map((end) => new Client({ name: "sum/Group", servers: [end], runtime: net.runtime }));
    for (const client of [...net.running.map((node) => node.rsm("sum")), ...remote]) {
      expect(await Promise.all(results.map((_, i) => client.submit(i).catch((error) => error)))).toMatchObject([
        failure("BAD_REPLY", "the result.a is undefined"),
        1,
        failure("BAD_REPLY", "the result.rows[0] is an instance of Map"),
        failure("BAD_REPLY", "make it synchronous"),
        failure("BAD_REPLY", "cannot be encoded; return plain data"),
      ]);
    }
  }));

test.each([
  ["undefined", () => {}],
  ["a promise; make it synchronous", () => Promise.reject(new Error("late"))],
  ["an async iterable; make it synchronous", async function* () {}],
])("a snapshot() that returns %s is named", (text, snapshot) =>
  withNodes(async (net) => {
    await start(net, { snapshot });
    const leader = await net.leader("sum");
    await leader.rsm("sum").submit(1);
    const message = `snapshot() of a state machine must return a list of Uint8Arrays, not ${text}`;
    await expect(leader.snapshot("sum")).rejects.toMatchObject(failure("INVALID_ARGUMENT", message));
  }),
);

test.each([
  [Buffer.from("state"), { reason: expect.stringMatching(/canonicalSnapshot\(\) .* return \[bytes\]$/) }],
  [Promise.resolve([]), { reason: expect.stringMatching(/canonicalSnapshot\(\) .* synchronous$/) }],
  [undefined, { outcome: "agrees" }],
])("verify judges a canonicalSnapshot() that returns %o", (returned, expected) =>
  withNodes(async (net) => {
    await start(net, { canonicalSnapshot: () => returned });
    await net.node(1).rsm("sum").submit(1);
    const { replicas } = await net.connect().verify();
    expect(replicas.filter(({ group }) => group === "sum")).toMatchObject([expected, expected, expected]);
  }),
);

test("an async apply that rejects fails its call, and leaves no unhandled rejection", () =>
  withNodes(async (net) => {
    await start(net, { apply: () => Promise.reject(new Error("late")) });
    await expect(net.node(1).rsm("sum").submit(1)).rejects.toMatchObject(failure("BAD_REPLY", "make it synchronous"));
    await net.runtime.clock.sleep(1000);
  }));

test("a result with an undefined field gets one remedy", () =>
  withNodes(async (net) => {
    await start(net, { apply: () => ({ a: undefined }) });
    await expect(net.node(1).rsm("sum").submit(1)).rejects.toThrow(/is undefined; leave it out, or use null$/);
  }));
