// The faults of the machines. Each checks what the cluster must do meanwhile, and then repairs what it has broken.
import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { connect as dial } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

import { ETCD_PORT, kvraft, newClient, OPEN_FILES, until, WAIT } from "./cluster.mjs";
import { sh } from "./network.mjs";

const HOUR_MS = 3_600_000;
/** Longer than the transport's idle timeout, so that the nodes have to connect again. */
const DISCONNECT_MS = 7000;
const CLOCK_CACHE_MS = 2500;

const write = ({ operator }) => operator.clerk.put("probe", "written");
const times = (length, make) => Array.from({ length }, make);

/** These restart node 1, so they run only in the first round. */
export const FIRST_FAULTS = {
  async "a file system has no inodes, and then is read-only"({ nodes: [node], operator }) {
    const failsToStart = async (cause) => {
      node.log = "";
      node.start();
      assert.notEqual(await node.exited, 0);
      assert.match(node.log, cause);
    };
    const useUpInodes = () => sh(`cd ${node.disk}; touch $(seq -f empty%g 500) 2>/dev/null || true`);
    // A new node may still be replacing its node.json, which frees an inode. So the other program keeps taking them.
    await until("the log names the inodes", () => {
      useUpInodes();
      return node.log.includes("no free inodes");
    });
    assert.match((await kvraft("status")).output, /node 1: .* no free inodes/);
    await assert.rejects(operator.snapshot(node.id, WAIT), /no free inodes/);
    await node.stop();
    useUpInodes();
    await failsToStart(/no free inodes/);
    sh(`rm ${node.disk}/empty*; mount -o remount,bind,ro ${node.disk}`);
    await failsToStart(/file system is read-only/);
    sh(`mount -o remount,bind,rw ${node.disk}`);
    node.start();
  },

  async "a start with the clocks behind keeps a TTL, and downtime ends one"(cluster) {
    const { clerk } = cluster.operator;
    const restartAt = async (offset) => {
      await Promise.all(cluster.nodes.map((node) => node.stop("SIGKILL")));
      for (const node of cluster.nodes) node.setClock(offset);
      await cluster.start();
    };
    await clerk.put("hour", "kept", { ttlMs: HOUR_MS });
    await clerk.put("day", "kept", { ttlMs: 24 * HOUR_MS });
    await restartAt("-400d");
    assert.equal(await clerk.get("hour"), "kept");
    await restartAt("+2h");
    assert.deepEqual([await clerk.get("hour"), await clerk.get("day")], ["", "kept"]);
    for (const node of cluster.nodes) node.setClock("+0");
  },
};

/** None of these restarts node 1, because a restart would hide a leak. */
export const FAULTS = {
  async "the leader is cut off silently, and returns while the name server is dead"(cluster) {
    const { network } = cluster;
    const leader = await cluster.leader();
    network.silenceNameServer();
    network.isolate(leader.id);
    await Promise.all([write(cluster), sleep(DISCONNECT_MS)]);
    network.rejoin(leader.id);
    await cluster.leader();
    network.repairNames();
  },

  async "a node is down and its name fails slowly, and it returns at another address"(cluster) {
    const [, restarted, dead] = cluster.nodes;
    cluster.network.withdrawName(dead.id);
    await dead.stop("SIGKILL");
    await sleep(2000);
    assert.equal(await restarted.stop(), 0);
    restarted.start();
    await write(cluster);
    assert.match((await kvraft("status")).output, /DNS/);
    cluster.network.changeAddress(dead.id);
    cluster.network.repairNames();
    dead.start();
  },

  async "all clocks are behind for a while, and the leader freezes"(cluster) {
    const { clerk } = cluster.operator;
    await clerk.put("hour", "kept", { ttlMs: HOUR_MS });
    for (const node of cluster.nodes) node.setClock("-30d");
    await sleep(CLOCK_CACHE_MS);
    const leader = await cluster.leader();
    leader.signal("SIGSTOP");
    for (const node of cluster.nodes) node.setClock("+0");
    assert.equal(await clerk.get("hour"), "kept");
    leader.signal("SIGCONT");
  },

  async "a program leaks connections to both ports"(cluster) {
    const host = cluster.network.addressOf(1);
    const sockets = times(OPEN_FILES, () => dial(ETCD_PORT, host).on("error", () => {}));
    const clients = [];
    await until("a refusal names the limit", () => {
      clients.push(...times(8, () => newClient()));
      return clients.some((client) => client.describeOutage().includes(`${OPEN_FILES} open files`));
    });
    // The sockets crowd out the clients' handshakes with node 1, so another node may be full first.
    await until("the status says that node 1 is full", async () =>
      /node 1 has \d+ of the \d+ client connections/.test((await kvraft("status")).output),
    );
    await write(cluster);
    await cluster.operator.snapshot(1, WAIT);
    for (const { log } of cluster.nodes) assert.doesNotMatch(log, /EMFILE/);
    for (const socket of sockets) socket.destroy();
    await Promise.all(clients.map((client) => client.close()));
  },

  async "another program fills all disks"({ nodes, operator: { clerk } }) {
    const ballast = Buffer.alloc(64 << 20, 1);
    for (const { disk } of nodes) assert.throws(() => writeFileSync(`${disk}/ballast`, ballast), { code: "ENOSPC" });
    const value = "x".repeat(512 << 10);
    let stored = 0;
    const tryToStore = () =>
      clerk.put(`large/${stored}`, value).then(
        () => ++stored,
        (error) => assert.equal(error.code, "DISK_FULL"),
      );
    while (await tryToStore());
    for (const { disk } of nodes) rmSync(`${disk}/ballast`);
    await until("writes resume", tryToStore);
    assert.equal((await clerk.list("large/", { keysOnly: true })).entries.length, stored);
    await clerk.deleteRange("large/");
  },
};
