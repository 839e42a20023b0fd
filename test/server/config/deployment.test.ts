import { describe, expect, test } from "vitest";

import { resolveNode } from "../../../server/config/config.js";
import { nodeSettings } from "../../../server/config/settings.js";
import { combine } from "../../../server/config/sources.js";
import { unknownVariables } from "../../../server/config/unknown-variables.js";
import type { GroupStatus, NodeStatus } from "../../../server/index.js";
import { refusalOf } from "../../../server/node/monitoring/http.js";
import { NodeMetrics } from "../../../server/node/monitoring/metrics.js";
import type { NodeView } from "../../../server/health/rates.js";
import { awaitName } from "../../../server/node/peers/await-name.js";
import { makeNode } from "../../../server/node/start.js";
import { simulate } from "../../../sim/index.js";
import { learnersOf, roleOf } from "../../../tools/dashboard/roles.js";
import { ListenError, silentLogger } from "../../../transport/index.js";
import { readText } from "../../harness/documents.js";
import { SEED } from "../../harness/runner/depth.js";
import { withNodes } from "../../harness/sim/node-story.js";
import { Authority } from "../../transport/certificates.js";

const ONE = { nodes: "1=127.0.0.1:7001", myid: 1 };

describe("settings", () => {
  const idOf = (KVRAFT_MYID: string): unknown => combine(nodeSettings, { environment: { KVRAFT_MYID } }).myid;

  test("the id may be a host name that ends in it", () => {
    const names = ["7", "kvraft-0", "my-2-store-12", "kv-3.kv-1.default.svc"];
    expect(names.map(idOf)).toEqual([7, 0, 12, 3]);
    for (const name of ["kvraft", "-1", "kvraft-1.5", "kvraft-7d9f-x2", "kvraft.zone-1", "1-2"]) {
      expect(() => idOf(name), name).toThrow(/^KVRAFT_MYID: myid must be/);
    }
  });

  test.each(["KVRAFT", "KVRAFT_CLIENT", "KVRAFT_HTTP", "KVRAFT_BIND"])("the Service %s sets nothing", (service) => {
    const links = {
      SERVICE_HOST: "127.0.0.1",
      SERVICE_PORT: "80",
      SERVICE_PORT_MY_HTTP: "80",
      PORT: "tcp://127.0.0.1:80",
      PORT_80_TCP: "tcp://127.0.0.1:80",
      PORT_80_TCP_PROTO: "tcp",
      PORT_80_TCP_PORT: "80",
      PORT_80_TCP_ADDR: "127.0.0.1",
    };
    const environment = Object.fromEntries(Object.entries(links).map(([name, value]) => [`${service}_${name}`, value]));
    expect(unknownVariables(environment)).toEqual([]);
    expect(combine(nodeSettings, { environment })).toEqual({});
  });

  test.each(["kvraft", "backup"])("no Service replaces a variable of the image in %s.yaml", (name) => {
    expect(readText(`deploy/kubernetes/${name}.yaml`)).toMatch(
      /^( +)automountService.*\n(\1#.*\n)?\1enableServiceLinks: false$/m,
    );
  });

  test("a port that a person has set is read or reported", () => {
    expect(unknownVariables({ KVRAFT_PORT: "7001" })).toHaveLength(1);
    expect(combine(nodeSettings, { environment: { KVRAFT_HTTP_PORT: "80" } })).toEqual({ httpPort: 80 });
  });

  test("join needs another node and a disk", () => {
    const two = { ...ONE, nodes: "1=127.0.0.1:7001,2=127.0.0.1:7002", join: true };
    expect(resolveNode(two).join).toBe(true);
    expect(() => resolveNode({ ...ONE, join: true })).toThrow(/names only this node/);
    expect(() => resolveNode({ ...two, enableDataPersistence: false })).toThrow(/join needs enableDataPersistence/);
  });

  test("a node warns if passwords would cross the network in the clear", () => {
    const warnedOf = (settings: object): unknown[] => {
      const fields: unknown[] = [];
      const warn = ({ field }: { field?: string }, text: string): void =>
        void (/in the clear/.test(text) && fields.push(field));
      makeNode({
        ...ONE,
        secret: "the secret of the nodes",
        etcdPort: 2379,
        logger: { ...silentLogger, warn },
        ...settings,
      } as never);
      return fields;
    };
    const open = { etcdHost: "0.0.0.0" };
    expect(warnedOf(open)).toEqual(["etcdHost"]);
    expect(warnedOf({ etcdUrl: "http://proxy.example.com:80" })).toEqual(["etcdUrl"]);
    const tls = new Authority("the cluster's").issue("1");
    const harmless = [
      {},
      { etcdUrl: "http://[::1]:80" },
      { etcdUrl: "https://proxy.example.com:443" },
      { ...open, tls },
      { ...open, etcdTls: tls },
      { ...open, secret: undefined, allowUnauthenticated: true },
      { etcdPort: undefined, bind: { host: "0.0.0.0" } },
    ];
    expect(harmless.flatMap(warnedOf)).toEqual([]);
  });

  test("exposeMetrics opens probes and metrics to other machines, and nothing else", () => {
    expect(() => resolveNode({ ...ONE, exposeMetrics: true })).toThrow(/httpPort/);
    const exposed = { ...ONE, exposeMetrics: true, httpPort: 80 };
    expect(resolveNode(exposed)).toMatchObject({ allowUnauthenticated: false, http: { host: "0.0.0.0" } });
    const dualStack = { ...exposed, bind: { host: "::" }, secret: "sixteen bytes or more" };
    expect(resolveNode(dualStack).http).toMatchObject({ host: "::", isStatusLocal: true });
    const probes = ["/healthz", "/livez", "/readyz", "/health", "/metrics"];
    const paths = [...probes, "/", "/cluster", "/flags", "/status"];
    const served = (settings: object, host: string, isLocal: boolean): string[] => {
      const options = { ...resolveNode(settings).http, names: [] };
      return paths.filter((path) => refusalOf({ path, host, port: 80, isLocal }, options) === null);
    };
    for (const host of ["10.1.2.3:80", "[fd00::3]:80", "kvraft-0.kvraft.default.svc:80"]) {
      expect(served(exposed, host, false), host).toEqual(probes);
    }
    expect(served(exposed, "localhost:80", true)).toEqual(paths);
    expect(served(exposed, "example.com", true)).toEqual([]);
    const proxied = { path: "/", host: "example.com", port: 80, isLocal: true };
    const [, advised] = /proxy send "Host: (.*)"/.exec(refusalOf(proxied, { names: [] }));
    expect(served(exposed, advised, true)).toEqual(paths);
    expect(served({ ...exposed, allowUnauthenticated: true }, "10.1.2.3:80", false)).toEqual(paths);
  });
});

test.each([
  ["kvraft-0", ["ENOTFOUND", "EAI_AGAIN", "EADDRNOTAVAIL"], { outcome: "listening", attempts: 4, warnings: 1 }],
  ["kvraft-0", Array<string>(9).fill("ENOTFOUND"), { outcome: "LISTEN_FAILED", attempts: 5, warnings: 1 }],
  ["kvraft-0", ["EADDRINUSE"], { outcome: "LISTEN_FAILED", attempts: 1, warnings: 0 }],
  ["127.0.0.2", ["EADDRNOTAVAIL"], { outcome: "LISTEN_FAILED", attempts: 1, warnings: 0 }],
])("a node waits only for a name, and not forever: %s, %j", (host, codes, expected) =>
  simulate({ seed: SEED }, async ({ clock }) => {
    let attempts = 0;
    let warnings = 0;
    const logger = { ...silentLogger, warn: (): void => void warnings++ };
    const outcome = await awaitName({ host, timeoutMs: 1800, clock, logger }, async () => {
      const code = codes[attempts++];
      if (code !== undefined) throw new ListenError(host, 7001, Object.assign(new Error(code), { code }));
      return "listening";
    }).catch((error: ListenError) => error.code);
    expect({ outcome, attempts, warnings }).toEqual(expected);
  }),
);

function membersOf(voters: number[], learners: number[]): NonNullable<GroupStatus["members"]> {
  const members = [...voters, ...learners].map((id) => ({
    id,
    incarnation: "",
    address: "",
    isVoter: voters.includes(id),
  }));
  return { generation: 1, members };
}

test("metrics start at zero, count errors, follow the members, and cover the rules, panels and manual", () =>
  withNodes(
    async (cluster) => {
      // A disk without a fixed size has no sample of its free space.
      for (const id of [1, 2, 3]) cluster.machine(id).disk.faults.capacityBytes = 1 << 30;
      const first = await (await cluster.start(1)).metrics();
      for (const name of [
        'elections_total{group="kv"}',
        'leader_changes_total{group="kv"}',
        'snapshots_total{group="kv",origin="leader"}',
        'request_errors_total{group="kv",reason="retry"}',
        'request_seconds_count{group="kv",kind="write"}',
        'snapshot_seconds_count{group="kv"}',
      ]) {
        expect(first).toContain(`kvraft_${name} 0\n`);
      }
      await Promise.all([cluster.start(2), cluster.start(3)]);
      const { clerk } = cluster.connect();
      await clerk.put("k", "v");
      const leader = await cluster.leader();
      const text = await leader.metrics();
      const names = (from: string): string[] => [...new Set(from.match(/(?<!:)kvraft_\w+/g))].sort();
      const used = names(readText("deploy/prometheus/alerts.yml") + readText("deploy/grafana/dashboard.json"));
      // This node has no samples for shards, the etcd port and certificates. CI's deploy stage scrapes nodes that have.
      const lineOf = (name: string): string =>
        /shard|etcd|certificate/.test(name) ? `^# TYPE ${name} ` : `^${name}[{ ]`;
      expect(used.filter((name) => !new RegExp(lineOf(name), "m").test(text))).toEqual([]);
      expect(names(readText("docs/reference/metrics.md"))).toEqual(names(text.match(/^# TYPE .*/gm)!.join()));
      expect(text).toContain('kvraft_voters{group="kv"} 3\n');

      let status: NodeStatus = leader.status();
      const metrics = new NodeMetrics(() => status);
      expect(await metrics.text()).toMatch(/^kvraft_peer_connected/m);
      const kv = { ...status.groups["kv"]!, members: membersOf([8, 9], [status.id]), isChangingMembers: true };
      status = { ...status, peers: [], groups: { kv } };
      const changed = await metrics.text();
      expect(changed).not.toMatch(/^kvraft_peer_connected/m);
      for (const [name, value] of Object.entries({ voters: 2, learners: 1, is_voter: 0, members_changing: 1 })) {
        expect(changed).toContain(`kvraft_${name}{group="kv"} ${value}\n`);
      }

      // The client still takes the old leader for the current one.
      await leader.transferLeadership("kv");
      await clerk.put("k", "w");
      expect(await leader.metrics()).toMatch(/kvraft_request_errors_total\{group="kv",reason="not_leader"\} [1-9]/);
    },
    { settings: { measure: true } },
  ));

test("the status page shows learners as the most advanced node knows them", () => {
  const view = (id: number, group: Partial<GroupStatus> | null): NodeView => {
    return { id, address: "", lag: 0, trouble: null, group: group && ({ role: "follower", ...group } as GroupStatus) };
  };
  const nodes = [
    view(1, { commitIndex: 5, members: membersOf([2], [1]) }),
    view(2, { commitIndex: 9, members: membersOf([1, 2], [3, 4]), role: "leader" }),
    view(3, { commitIndex: 0 }),
    view(4, null),
  ];
  const roles = nodes.map((node) => roleOf(node, learnersOf(nodes)));
  expect(roles).toEqual(["follower", "leader", "learner", "unreachable learner"]);
  const restarted = view(1, { commitIndex: 3, members: membersOf([2], [1]), membersInEffect: membersOf([1, 2], [3]) });
  expect(learnersOf([restarted])).toEqual([3]);
});
