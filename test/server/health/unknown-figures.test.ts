// @module-tag quick
// A figure that a node does not know has no sample in /metrics, because an alert would take a 0 for a measurement.

import { expect, test } from "vitest";

import { NodeMetrics } from "../../../server/node/monitoring/metrics.js";
import { socketlessEtcd } from "../../harness/sim/etcd-ports.js";
import { withNodes } from "../../harness/sim/node-story.js";

const gaugesIn = (text) => Array.from(text.matchAll(/^# TYPE (\w+) gauge$/gm), ([, name]) => name);
const sampledIn = (text) => gaugesIn(text).filter((name) => new RegExp(`^${name}[{ ]`, "m").test(text));

/** The gauges that the status of every node answers. A new gauge belongs here only if it can never be unknown. */
const ALWAYS_KNOWN = [
  "kvraft_cluster_version",
  "kvraft_ready",
  "kvraft_lone_founder",
  "kvraft_disk_reserve_bytes",
  "kvraft_disk_full",
  "kvraft_slow_disk_seconds",
  "kvraft_files_gone",
  "kvraft_split_by_restore",
  "kvraft_awaits_repair",
  "kvraft_node_damage_found",
  "kvraft_uptime_seconds",
  "kvraft_memory_resident_bytes",
  "kvraft_memory_heap_bytes",
  "kvraft_memory_heap_limit_bytes",
  "kvraft_client_connections",
  "kvraft_queue_bytes",
  "kvraft_build_info",
];

test("no gauge has a sample before its figure is known, or keeps one afterwards", () =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const known = { ...(await cluster.leader()).status(), freeDiskBytes: 0, reserveBytes: 0 };
      const { etcd: _etcd, ...rest } = known;
      const unknown = { ...rest, freeDiskBytes: null, groups: {}, peers: [] };
      let status = unknown;
      const metrics = new NodeMetrics(() => status, undefined, undefined, "kv");
      expect(sampledIn(await metrics.text())).toEqual(ALWAYS_KNOWN);

      status = known;
      const text = await metrics.text();
      expect(text).toContain("\nkvraft_disk_free_bytes 0\n");
      expect(text).toContain("\netcd_server_has_leader 1\n");

      status = unknown;
      expect(sampledIn(await metrics.text())).toEqual(ALWAYS_KNOWN);
    },
    { settings: socketlessEtcd(() => {}) },
  ));

test("a node without persistence has no samples of a disk's free space and health", () =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      const sampled = sampledIn(await (await cluster.leader()).metrics());
      expect(sampled.filter((name) => name.startsWith("kvraft_disk_"))).toEqual([
        "kvraft_disk_reserve_bytes",
        "kvraft_disk_full",
      ]);
    },
    { nodes: 1, settings: { enableDataPersistence: false } },
  ));
