// @module-tag slow

// `client.rsm` calls a program's own state machine as the client's Clerk calls the store.

import { expect, onTestFinished, test, vi } from "vitest";

import { Discovery } from "../../../../server/client/discovery.js";
import { Router } from "../../../../server/client/router.js";
import { Client } from "../../../../service/index.js";
import { Method } from "../../../../service/internal.js";
import type { NodeCluster } from "../../../../tools/sweep/nodes/index.js";
import { withNodes } from "../../../harness/sim/node-story.js";
import { collect, restoreInto } from "../../../harness/sim/restores.js";
import { Sum } from "../../../harness/sim/sum.js";

const machines = () => ({
  stateMachines: { sum: new Sum(), closed: new Sum() },
  groupSettings: { sum: { isOpen: true } },
});
const failure = (code: string, text = "") => ({ code, message: expect.stringContaining(text) });
const addressOf = ({ addresses: [{ host, port }] }: NodeCluster) => `${host}:${port}`;

const withSums = (tell: (net: NodeCluster) => Promise<void>, options = {}) =>
  withNodes(async (net) => {
    await Promise.all(net.ids.map((id) => net.start(id, machines())));
    await net.leader("sum");
    await tell(net);
  }, options);

test("follows replaced members, whether it was created before or after the change", () =>
  withSums(
    async (net) => {
      const early = net.connect();
      const late = net.connect();
      const sum = early.rsm("sum");
      expect(await sum.submit(1)).toBe(1);

      await net.join(2, machines());
      await early.members.add(net.addressOf(2));
      await net.runtime.clock.sleep(1000);
      await late.clerk.put("k", "v");
      await early.members.remove(1);
      await late.clerk.put("k", "v");
      net.crash(1);

      expect(await sum.submit(2)).toBe(3);
      expect(await late.rsm("sum").submit(3)).toBe(6);
      await expect(late.rsm("kv").submit(1)).rejects.toMatchObject(failure("UNKNOWN_SERVICE", "key/value"));
    },
    { nodes: 1, spares: 1 },
  ));

test("fails over from its one address, also with a call that was made while the client knew only that node", () =>
  withSums(async (net) => {
    const client = net.connect({ nodes: addressOf(net) });
    const calls: Promise<unknown>[] = [];
    while (client.nodes.length < 3) {
      calls.push(client.rsm("sum", { gate: {} }).submit(1, { timeoutMs: 30_000 }));
      await net.runtime.clock.sleep(0.1);
    }
    net.crash(1);
    await Promise.all(calls);
    expect(await client.rsm("sum").query("total")).toBe(calls.length);
  }));

test("uses the client's secret", () =>
  withSums(async (net) => {
    const stranger = net.connect({ secret: "another secret, which is long enough" });
    await expect(stranger.rsm("sum").submit(1)).rejects.toMatchObject(failure("REFUSED"));
    expect(await net.connect().rsm("sum").submit(2)).toBe(2);
  }));

test("has the client's default timeout, unless a call has its own or is a long poll", () =>
  withSums(async (net) => {
    const { clock } = net.runtime;
    const sum = net.connect({ timeoutMs: 2000 }).rsm("sum");
    await sum.submit(1);
    for (const id of net.ids) net.crash(id);

    const outcomeOf = (call: Promise<unknown>) => {
      const startMs = clock.now();
      return call.catch(({ code }) => `${code} after ${Math.round(clock.now() - startMs)}`);
    };
    const abort = new AbortController();
    clock.setTimeout(() => abort.abort(), 500);
    const calls = [
      sum.submit(0),
      sum.query("total"),
      sum.query("total", { signal: new AbortController().signal }),
      sum.query("total", { signal: abort.signal }),
      sum.query("total", { timeoutMs: 3000 }),
      sum.query("total", { timeoutMs: Infinity }),
      sum.query("total", { longPoll: true }),
    ].map(outcomeOf);
    await clock.sleep(10_000);
    await Promise.all(net.ids.map((id) => net.start(id, machines())));

    const byDefault = Array(3).fill("TIMEOUT after 2000");
    expect(await Promise.all(calls)).toEqual([...byDefault, "ABORTED after 500", "TIMEOUT after 3000", 1, 1]);
  }));

test("says UNAVAILABLE if no node answers, and reports the wait", () =>
  withNodes(async (net) => {
    const onWaiting = vi.fn<() => void>();
    const sum = net.connect({ onWaiting }).rsm("sum");
    await expect(sum.submit(1)).rejects.toMatchObject(failure("UNAVAILABLE", "no node can be reached"));
    await expect(sum.query("total")).rejects.toMatchObject(failure("UNAVAILABLE"));
    expect(onWaiting).toHaveBeenCalled();
  }));

test("closes with the client, which lets pending calls finish and ends the session", () =>
  withSums(async (net) => {
    const { service } = (await net.leader("sum")).groupOf("sum");
    const client = net.connect();
    const sum = client.rsm("sum");
    await sum.submit(1);
    expect(service.state.size).toBe(1);

    const pending = sum.submit(2);
    const closing = client.close();
    expect(() => client.rsm("sum")).toThrow(expect.objectContaining({ code: "CLOSED" }));
    await expect(sum.submit(4)).rejects.toMatchObject(failure("CLOSED"));
    await closing;
    expect([await pending, service.state.size]).toEqual([3, 0]);
  }));

test("a call that outlasts the client's close fails with STOPPED", () =>
  withSums(async (net) => {
    const client = net.connect();
    await client.rsm("sum").submit(1);
    for (const id of net.ids) net.crash(id);
    const pending = client.rsm("sum").submit(1);
    await Promise.all([client.close(), expect(pending).rejects.toMatchObject(failure("STOPPED"))]);
  }));

test.each([
  ["closed", /only from its nodes; [^;]* set groupSettings.closed.isOpen on all nodes$/],
  ["smu", /known are .*"sum".* set stateMachines.smu and groupSettings.smu.isOpen on all nodes$/],
  ["kv", /key\/value group; use the clerk of connect\(nodes, { group: "kv" }\)$/],
])("the calls of the group %s fail, and say what to set", (group, text) =>
  withSums(async (net) => {
    const client = net.connect();
    const refusal = { code: "UNKNOWN_SERVICE", message: expect.stringMatching(text) };
    for (const rsm of [client.rsm(group), client.rsm(group, { gate: { minRules: () => 2 } })]) {
      await expect(rsm.submit(1)).rejects.toMatchObject({ ...refusal, maybeApplied: false });
      await expect(rsm.query("total")).rejects.toMatchObject(refusal);
    }
  }),
);

test.each([
  ["group", "users", {}],
  ["group", "node", {}],
  ["group", "sum/Group", {}],
  ["group", undefined, {}],
  ["gate", "sum", { gate: Sum }],
  ["gate", "sum", { gate: null }],
  ["gate", "sum", { minRules: () => 2 }],
  ["gate", "sum", Object.create({ minRules: () => 2 })],
])("refuses the %s in rsm(%o, %o)", (field, group, options) =>
  withNodes(async (net) => {
    expect(() => net.connect().rsm(group, options)).toThrow(
      expect.objectContaining({ code: "INVALID_ARGUMENT", field }),
    );
  }),
);

test("a gate holds back a command that needs a newer version", () =>
  withSums(async (net) => {
    const sum = net.connect().rsm("sum", { gate: { minRules: (amount: number) => (amount < 0 ? 2 : 1) } });
    await expect(sum.submit(-1)).rejects.toMatchObject(failure("VERSION_TOO_LOW"));
    expect(await sum.submit(5)).toBe(5);
  }));

test("goes on after a restore of the cluster, without a call on its lost session", () =>
  withSums(async (net) => {
    const client = net.connect();
    const sum = client.rsm("sum");
    await sum.submit(1);
    const backup = await collect(client.backup());
    await sum.submit(10);

    await restoreInto(net, backup, {}, machines);
    await client.clerk.get("k");
    // If the first reply on the old session were lost, the client could not know the command's outcome.
    const { service } = (await net.leader("sum")).groupOf("sum");
    const call = vi.spyOn(Router.prototype, "call");
    onTestFinished(() => call.mockRestore());
    expect(await sum.submit(2)).toBe(3);
    expect(call.mock.calls.find(([, method]) => method.startsWith("sum/"))[1]).toBe(`sum/Group.${Method.register}`);
    expect(service.state.size).toBe(1);
  }));

test("returns one plain Client for each group and gate, until that is closed", () =>
  withSums(async (net) => {
    const client = net.connect();
    const gate = {};
    const plain = client.rsm("sum");
    const gated = client.rsm("sum", { gate });
    expect(Object.getPrototypeOf(plain)).toBe(Client.prototype);
    expect(client.rsm("sum", { gate: undefined })).toBe(plain);
    expect(client.rsm("sum", { gate })).toBe(gated);
    expect(new Set([plain, gated, client.rsm("sum", { gate: {} }), client.rsm("closed")]).size).toBe(4);

    const pending = [plain.submit(1), gated.submit(1)];
    const closing = plain.close();
    const next = client.rsm("sum");
    expect(next).not.toBe(plain);
    await Promise.all([closing, ...pending]);
    expect(client.rsm("sum")).toBe(next);
    expect(client.rsm("sum", { gate })).toBe(gated);
    expect(await next.submit(1)).toBe(3);
  }));

test("keeps no listener and no client after 100,000 were closed", () =>
  withNodes(async (net) => {
    const client = net.connect();
    const { onChange } = Discovery.prototype;
    const listeners = { added: 0, removed: 0 };
    onTestFinished(() => void (Discovery.prototype.onChange = onChange));
    Discovery.prototype.onChange = function (listener) {
      const unsubscribe = onChange.call(this, listener);
      listeners.added++;
      return () => {
        listeners.removed++;
        unsubscribe();
      };
    };

    for (let i = 0; i < 100_000; i++) await client.rsm(`group-${i % 1000}`, { gate: {} }).close();
    expect(listeners).toEqual({ added: 100_000, removed: 100_000 });

    const close = vi.spyOn(Client.prototype, Symbol.asyncDispose);
    onTestFinished(() => close.mockRestore());
    await client.close();
    expect(close).not.toHaveBeenCalled();
  }));
