// Lists and runs a node's background tasks, such as watching its disk and joining its cluster. assembly.ts starts them
// once the node's ports are open, and closing the node cancels them.

import { onAbort } from "../../runtime/index.js";
import { reportTo } from "../../transport/index.js";
import { DISK_CHECK_MS } from "./group/disk-watch.js";
import { PREFERENCE_CHECK_MS } from "./group/leader-preference.js";
import { GROUP_START_CHECK_MS } from "./membership/group-starts.js";
import type { Joining } from "./joining/joining.js";
import { MEMORY_POLL_MS, type MemoryReports } from "./memory/memory-reports.js";
import type { Membership } from "./membership/membership.js";
import { nameCluster } from "./membership/cluster-identity.js";
import { logRestoredMembers } from "./membership/restored-members.js";
import { SLOWNESS_CHECK_MS } from "./monitoring/slowness-watch.js";
import { logLoopbackWarning } from "./peers/loopback-name.js";
import { SHRINK_CHECK_MS } from "./space/snapshot-planner.js";
import { startMovers } from "./shards/node-shards.js";
import { confirmUsers } from "./users/native-port.js";
import { EXPIRY_CHECK_MS } from "./users/node-credentials.js";
import type { Rotation } from "./users/rotation.js";
import type { UserTable } from "../system-group/users.js";
import { ETCD_MEMBERS_MS } from "./ports/etcd-members.js";
import { FILE_CHECK_MS, type GoneFiles } from "./files/gone-files.js";
import { finishReplacement, keepScrubbingIdentity } from "./files/repair.js";
import type { NodeParts } from "./parts.js";
import { prefersOthers } from "../protocol/status.js";

/** One of the background tasks that `tasksOf` lists. It may reject once its signal is aborted. */
export interface Task {
  /** The subject of the log line "... has failed". */
  readonly name: string;
  readonly run: (signal: AbortSignal) => unknown;
  /** Makes the task periodic: it runs after each pause of this length, even if it has failed. 0 turns it off. */
  readonly everyMs?: number;
  /** Set if the node cannot go on without the task. It gets the error, which is then not logged. */
  readonly onFatal?: (error: unknown) => void;
}

/** Runs a task until it finishes or the node closes. */
export function startTask(task: Task, node: Pick<NodeParts, "runtime" | "logger" | "shutdown">): void {
  // Each task gets its own signal, because Node.js warns of a leak if more than ten sleeps share one.
  const stop = new AbortController();
  const { signal } = stop;
  onAbort(node.shutdown, () => stop.abort());

  const onError = task.onFatal ?? reportTo(node, `${task.name} has failed`);
  const runOnce = async (): Promise<unknown> => await task.run(signal);
  const report = (error: unknown): void => {
    if (!signal.aborted) onError(error);
  };
  const repeat = async (everyMs: number): Promise<void> => {
    if (everyMs <= 0) return;
    while (!signal.aborted) {
      // A run that fails is reported, and the loop goes on.
      await node.runtime.clock.sleep(everyMs, signal).then(runOnce).catch(report);
    }
  };

  const running = task.everyMs === undefined ? runOnce() : repeat(task.everyMs);
  running.catch(report);
}

interface TaskParts extends NodeParts {
  readonly membership: Membership;
  readonly rotation: Rotation;
  readonly goneFiles: GoneFiles;
  onFatal(cause: unknown): void;
}

/** What the tasks need from `Assembly.start`, besides the node's parts. */
interface TaskInputs {
  /** False for the node of an embedded store, which has neither peers nor remote clients. */
  readonly hasPort: boolean;
  readonly joining: Joining;
  readonly memoryReports: MemoryReports | null;
  readonly userTable: () => Promise<UserTable>;
}

/**
 * Returns the node's background tasks, in the order in which they start. A reaction to an event, such as the rebuild of
 * a diverged replica, is not listed: it starts with the event, and shares only the policy for errors, `reportTo`.
 * A falsy element stands for a task that this node does not need.
 */
export function tasksOf(node: TaskParts, inputs: TaskInputs): (Task | false | null | undefined)[] {
  const { hasPort, joining, memoryReports, userTable } = inputs;
  const { config, etcd, files, membership, runtime, space, users } = node;
  const { isPersistent } = node.identity;
  const tls = config.tls ?? config.etcdTls;
  const onFatal = (error: unknown): void => node.onFatal(error);
  const groupsOnDisk = isPersistent ? [...node.groups.values()] : [];
  const { preferredLeaders = [] } = config;
  const groupsToHandOver = prefersOthers(node.id, preferredLeaders) ? [...node.groups.values()] : [];

  return [
    ...Array.from(node.groups.values(), ({ name, integrity }) => ({
      name: `comparing the replicas of group ${name}`,
      run: () => integrity.startComparing(),
    })),
    // This notes when the node's replica of the users has first caught up, which logins need to know.
    hasPort && users && { name: "confirming the users", run: (signal) => confirmUsers(users, runtime.clock, signal) },
    hasPort && { name: "checking the node's own name", run: () => logLoopbackWarning(node, node.logger) },
    etcd && { name: "warming up the etcd port", run: etcd.warmUp },
    etcd && { name: "automatic compaction", run: etcd.compactPeriodically },
    ...groupsOnDisk.flatMap(({ name, checkDisk, integrity }) => [
      { name: `watching the disk of group ${name}`, run: checkDisk, everyMs: DISK_CHECK_MS },
      { name: `scrubbing group ${name}`, run: () => integrity.scrub(), everyMs: config.verifyInterval },
    ]),
    etcd && { name: "learning the peers' etcd URLs", run: () => etcd.refreshMembers(), everyMs: ETCD_MEMBERS_MS },
    // A group that is new in the settings waits until the system group has recorded its first members.
    hasPort && { name: "beginning a group", run: () => membership.starts.check(), everyMs: GROUP_START_CHECK_MS },
    memoryReports && { name: "learning the members' memory", run: () => memoryReports.poll(), everyMs: MEMORY_POLL_MS },
    { name: "changing the members", run: (signal) => membership.start(signal), onFatal },
    // This keeps users able to connect after the nodes' secret has changed (users/rotation.ts).
    hasPort && { name: "storing the previous secret's keys", run: () => node.rotation.start() },
    tls && { name: "checking the certificates", run: () => node.credentials.logExpiries(), everyMs: EXPIRY_CHECK_MS },
    hasPort && { name: "moving shards", run: () => startMovers(node, userTable) },
    isPersistent && { name: "watching the files", run: () => node.goneFiles.check(), everyMs: FILE_CHECK_MS },
    isPersistent && { name: "keeping disk space in reserve", run: () => space.keeper.start() },
    { name: "freeing the space of deleted data", run: (signal) => space.shrink(signal), everyMs: SHRINK_CHECK_MS },
    isPersistent && {
      name: "repairing the node's files",
      run: (signal) => finishReplacement(node, files.storages, signal).then(() => keepScrubbingIdentity(node, signal)),
      onFatal,
    },
    isPersistent && hasPort && { name: "sampling the free space", run: (signal) => space.sampleFreeSpace(signal) },
    (hasPort || isPersistent) && {
      name: "timing the disk and the links",
      run: () => node.slowness.check(),
      everyMs: SLOWNESS_CHECK_MS,
    },
    ...groupsToHandOver.map(({ name, preference }) => ({
      name: `handing group ${name} to a preferred leader`,
      run: () => preference.check(preferredLeaders, (id) => node.peers.statusOf(id)),
      everyMs: PREFERENCE_CHECK_MS,
    })),
    // Admission runs in the background, so that a caller who starts nodes one by one does not wait for the next node.
    hasPort && { name: "joining the cluster", run: (signal) => joining.join(signal), onFatal },
    hasPort && { name: "naming the cluster", run: (signal) => nameCluster(node, signal), onFatal },
    // A cluster that is restored from a backup commits its nodes' addresses to the system group's log.
    hasPort && { name: "logging restored members", run: (signal) => logRestoredMembers(node, signal), onFatal },
  ];
}
