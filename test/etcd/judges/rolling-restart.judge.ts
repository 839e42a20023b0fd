// What the clients of the etcd port see of a node that has restarted and is catching up.
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect as connectTcp, createServer } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { expect, onTestFinished, test, vi } from "vitest";

import { openFront, type FrontOptions } from "../../../etcd/index.js";
import { listen } from "../../../etcd/wire/index.js";
import { connect } from "../../../server/index.js";
import { ROOT } from "../../harness/documents.js";
import { EtcdClient } from "../../harness/process/etcd-client.js";
import { EtcdNodes } from "../../harness/process/etcd-nodes.js";
import { Authority } from "../../transport/certificates.js";
import { whileRunning } from "./children.js";
import { Child, Cluster, eventually, program, run, scratchDirectory } from "./harness.js";
import { goVariables } from "./programs.js";

const KEYS = 100_000;

/**
 * Relays connections to a node's etcd port. It dials until the port opens, so the client arrives at the earliest
 * moment, and not after its own backoff. `onAnswer` runs before the node's first bytes are passed on, which is before
 * the Go client can send a call.
 */
async function relay(port, onAnswer) {
  const server = createServer(async (client) => {
    client.on("error", () => {});
    while (!client.destroyed) {
      const node = connectTcp(port, "127.0.0.1").on("error", () => {});
      if (!(await once(node, "connect").catch(() => false))) {
        await sleep(5);
        continue;
      }
      node.on("close", () => client.destroy());
      client.on("close", () => node.destroy()).pipe(node);
      node.once("data", async (first) => {
        node.pause().unshift(first);
        await onAnswer();
        node.pipe(client);
      });
      return;
    }
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

/**
 * Resolves to the time at which a node's hold of gRPC clients ended, and the reason, from its log. The age of a
 * connection would not tell, because the Go client gives up on a handshake 20 s after it has dialed, and dials again.
 */
function endOfHold(node) {
  const message = "the etcd port takes gRPC clients";
  return whileRunning(node, `${node.name} logs "${message}"`, () =>
    JSON.parse(node.errors.split("\n").find((line) => line.includes(message))),
  );
}

test("in a rolling restart, no call of etcd's Go client reaches a node before it has caught up or the hold has ended", async () => {
  const caller = join(scratchDirectory(), "caller");
  await run(program("go"), ["build", "-o", caller, join(ROOT, "test/etcd/judges/go/caller.go")], {
    env: goVariables(),
  });
  const cluster = await Cluster.start();
  await using client = connect({ nodes: cluster.nodes });
  for (let first = 0; first < KEYS; first += 1000) {
    await Promise.all(Array.from({ length: 1000 }, (_, i) => client.clerk.put(`key/${first + i}`, "v".repeat(200))));
  }

  const appliedOn = async (id) => {
    const metrics = await (await fetch(`${cluster.urlOf(id)}/metrics`)).text();
    return Number(/^kvraft_applied_index\{group="kv"\} (\d+)/m.exec(metrics)[1]);
  };
  const answers = new Map();
  const record = (id) => async () => answers.set(id, { answeredAt: Date.now(), applied: await appliedOn(id) });
  const urls = await Promise.all(cluster.ids.map((id) => relay(Number(new URL(cluster.urlOf(id)).port), record(id))));
  const go = new Child(caller, urls);
  const writes = () => go.stdout.split("written").length;
  const goesOn = async () => {
    const before = writes();
    await go.until("the client has written through each node", () => writes() > before + 6);
  };
  await go.until("the client has reached all nodes", () => answers.size === 3);

  for (const id of cluster.ids) {
    await cluster.terminate(id);
    answers.delete(id);
    await goesOn();
    const missed = await appliedOn(await cluster.leader());
    await cluster.restart(id);
    const { answeredAt, applied } = await go.until(`node ${id} answers the handshake`, () => answers.get(id));
    // Only on a machine that is too slow for the hold's limit may the node answer although it is behind.
    if (applied < missed) {
      const { time, reason } = await endOfHold(cluster.running(id));
      const facts = `node ${id} answered with ${applied} of ${missed} entries applied`;
      expect(reason, facts).toBe("this node has not caught up within 2000 ms");
      expect(answeredAt, facts).toBeGreaterThanOrEqual(time);
    }
    await goesOn();
  }
  expect(await go.kill("SIGTERM")).toBe(0);
  await cluster.stop();
});

test("etcdctl with one endpoint keeps a lease of 5 s on a node that does not catch up", async () => {
  const cluster = await EtcdNodes.start(3);
  const follower = ((await cluster.leader()).id % 3) + 1;
  await cluster.node(follower).clerk.put("key", "value");
  await cluster.stop(follower);
  const node = await cluster.start(follower);
  vi.spyOn(node.groupOf("kv").kv.replica, "isCurrent", "get").mockReturnValue(false);

  const other = (follower % 3) + 1;
  await cluster.post(other, "lease/grant", { ID: 7, TTL: 5 });
  // The client gives up on its first keep-alive a second after the dial timeout of 2 s. A real one has had that reply.
  const flags = [`--endpoints=${cluster.url(follower)}`, "--dial-timeout=30s"];
  const etcdctl = new Child(program("etcdctl"), [...flags, "lease", "keep-alive", "7"]);
  // A real client runs already. So the time that etcdctl takes to start does not count against its lease.
  await eventually("etcdctl has connected", async () => {
    await cluster.post(other, "lease/keepalive", { ID: 7 });
    return node.status().etcd.connections > 0;
  });
  await etcdctl.until("the lease outlasts its TTL", () => etcdctl.stdout.split("keepalived with TTL(5)").length > 4);
  await etcdctl.kill();
});

test.each(["http", "https"])(
  "while gRPC clients are held, the probes answer `curl --http2` over %s",
  async (scheme) => {
    const authority = new Authority("judges");
    const tlsOf = (id) => (scheme === "https" ? authority.issue(String(id), "127.0.0.1") : undefined);
    const cluster = await EtcdNodes.prepare(2);
    await Promise.all([1, 2].map((id) => cluster.start(id, { tls: tlsOf(id) })));
    await cluster.node(1).clerk.put("key", "value");
    await Promise.all([1, 2].map((id) => cluster.stop(id)));

    // The real hold could end before the probes have run, so this test decides when it does.
    let release!: () => void;
    let isHolding = true;
    const ended = new Promise<void>((resolve) => (release = resolve)).then(() => void (isHolding = false));
    const grpcHold = { isOn: () => isHolding, ended };
    const openEtcdFront = (options: FrontOptions) => openFront(options, (port) => listen({ ...port, grpcHold }));
    const node = await cluster.start(1, { tls: tlsOf(1), openEtcdFront });
    const etcd = new EtcdClient({ port: cluster.port(1), tls: tlsOf(1) });
    onTestFinished(() => etcd.close());
    const events = [];
    const health = etcd.call("healthCheck").then(() => events.push("gRPC's health"));
    await eventually("the gRPC client has connected", () => node.status().etcd.connections === 1);

    const caFile = join(scratchDirectory(), "ca.pem");
    writeFileSync(caFile, authority.certificate);
    const probe = async (path) => {
      const output = ["--silent", "--output", "/dev/null", "--write-out", "%{http_version} %{http_code}"];
      const url = `${scheme}://127.0.0.1:${cluster.port(1)}${path}`;
      events.push(`${path} ${await run(program("curl"), ["--http2", "--cacert", caFile, ...output, url])}`);
    };
    for (const path of ["/livez", "/readyz", "/metrics"]) await probe(path);
    release();
    await health;
    const version = scheme === "https" ? "2" : "1.1";
    expect(events).toEqual([
      `/livez ${version} 200`,
      `/readyz ${version} 503`,
      `/metrics ${version} 200`,
      "gRPC's health",
    ]);
  },
);
