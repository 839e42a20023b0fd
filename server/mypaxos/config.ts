import { mustBe, setting, resolveSettings } from "../../runtime/index.js";
import { configured } from "../config-error.js";
import { resolveNode, type ResolvedNode } from "../config.js";
import { readConfigFile } from "../config-sources.js";
import { nodeSettings, type Given } from "../settings.js";

/** The settings of MyPaxos, under its own names, with its own defaults: what stands in its conf.json. */
export const paxosSettings = {
  /** All members, 1 to 9, the same on each node, in any order: `[{id, host, port}]`. A node listens on this host and port, and others reach it there. */
  nodes: nodeSettings.nodes,
  /** The `id` of this node; usually all in which the files of a cluster differ. */
  myid: nodeSettings.myid,
  /** A node that hears nothing from a leader for `timeout` to twice as long takes over. 20 to 60000. */
  timeout: setting(nodeSettings.electionTimeout, 1000),
  /**
   * How often an idle leader tells the others how far the log is decided. 1 to 60000; what is above a third of `timeout`
   * counts as that third, so MyPaxos' sample (1000 and 1000) makes 333. What is decided is told at once: this is no bound on
   * the rate, as it was in MyPaxos.
   */
  learningInterval: setting(nodeSettings.heartbeatInterval, 1000),
  /** The data are in `<dataDir>/node-<myid>/group-<id>`. A relative path in a file starts from the folder of the file. */
  dataDir: setting(nodeSettings.dataDir, "dataDir"),
  /** False keeps everything in memory, with a warning: a node that comes back has forgotten its promises and votes, so a cluster can lose what it acknowledged. MyPaxos' default was false. */
  enableDataPersistence: nodeSettings.enableDataPersistence,
};

/** The configuration of MyPaxos. Times in milliseconds. */
export type PaxosConfig = Given<typeof paxosSettings, "nodes" | "myid">;
/** The same as settings of a node of ours, valid together. */
export type PaxosSettings = Pick<ResolvedNode, keyof PaxosConfig>;

/** So many heartbeats fit into the shortest wait for a leader: one that is lost on the way must change nothing. */
const HEARTBEATS_IN_TIMEOUT = 3;

/**
 * Checks a configuration, or reads one from a file: JSON, in which comments and trailing commas are fine.
 * @throws ConfigError: `field` names the setting, the message the file too.
 */
export function resolvePaxosConfig(config: string | PaxosConfig): PaxosSettings {
  if (typeof config === "string") {
    const values = readConfigFile(config);
    return configured(() => resolve(values), `${config}: `);
  }
  return configured(() => {
    if (typeof config === "object" && config !== null) return resolve(config);
    throw mustBe("config", "the path of a file, or an object", config);
  });
}

function resolve(values: object): PaxosSettings {
  const config = resolveSettings(paxosSettings, values);
  const learningInterval = Math.min(config.learningInterval, Math.floor(config.timeout / HEARTBEATS_IN_TIMEOUT));
  const resolved = resolveNode({ ...config, learningInterval });
  return Object.fromEntries(
    Object.keys(paxosSettings).map((name) => [name, resolved[name as keyof PaxosConfig]]),
  ) as unknown as PaxosSettings;
}
