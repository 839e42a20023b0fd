import {
  InvalidArgumentError,
  positive,
  setting,
  resolveSettings,
  integer,
  boolean,
  type Resolved,
} from "../../runtime/index.js";

/** Settings of one server, the same for each engine. Times in milliseconds of the runtime's clock, sizes in bytes. */
const replicaSettings = {
  /** A leader sends each follower something at least this often. The labs allow ten a second. */
  heartbeatMs: setting(positive(), 100),
  /** A follower that hears nothing stands for election after a random time between this and the maximum (§5.2, §9.3). */
  electionTimeoutMinMs: setting(positive(), 500),
  electionTimeoutMaxMs: setting(positive(), 1000),
  /** Ask whether an election could be won before raising the term (dissertation §9.6). */
  preVote: setting(boolean, true),
  /** A leader that has not heard from a majority for an election timeout steps down (dissertation §6.2). */
  checkQuorum: setting(boolean, true),
  /** Append an empty entry at the start of a term, so that entries of earlier terms commit without waiting (§8). */
  noopOnElection: setting(boolean, false),
  /** Answer reads from the leader's lease (dissertation §6.4.1): no round trip, but correct only while clocks run at nearly the same rate. */
  leaseReads: setting(boolean, false),
  /** A follower that the majority did not need rests for this time: see rest.ts. 0: all get everything at once. */
  restMs: setting(integer(0), 0),
  /** How many appends to one follower, or chunks of a snapshot, may be unanswered. Beyond that entries wait and travel together. */
  maxInflightMessages: setting(integer(1), 64),
  /** The same in bytes. */
  maxInflightBytes: setting(integer(1), 1 << 20),
  /** Bytes of the entries in one append, but always at least one entry. */
  maxAppendBytes: setting(integer(1), 256 << 10),
  /** The most bytes of one entry. A larger one would fit into no message: it would never commit, nor would anything behind it. */
  maxEntryBytes: setting(integer(1), Number.MAX_SAFE_INTEGER),
  /** Bytes of a snapshot in one message. Several are under way at a time. */
  snapshotChunkBytes: setting(integer(1), 64 << 10),
  /**
   * Bytes of the log that stay in memory behind a snapshot: a follower that lags by less needs no snapshot. One that is
   * catching up gets as much as the snapshot has.
   */
  keptLogBytes: setting(integer(0), 0),
  /**
   * The network may lose a message and not say so, as the labs' does: what has no answer after half an election timeout is
   * sent again. Over TCP that would only add to what makes the answers late.
   */
  lossyNetwork: setting(boolean, true),
};

export type ReplicaConfig = Resolved<typeof replicaSettings>;

export const defaultReplicaConfig: Readonly<ReplicaConfig> = resolveSettings(replicaSettings);

/**
 * Fills in the defaults and refuses settings under which no engine could work. `field` names them in errors.
 * @throws InvalidArgumentError
 */
export function resolveReplicaConfig(given?: Partial<ReplicaConfig>, field = "config"): ReplicaConfig {
  const config = resolveSettings(replicaSettings, given, field);
  if (config.electionTimeoutMaxMs < config.electionTimeoutMinMs) {
    throw new InvalidArgumentError("electionTimeoutMaxMs must not be below electionTimeoutMinMs");
  }
  if (config.heartbeatMs * 2 > config.electionTimeoutMinMs) {
    throw new InvalidArgumentError(
      "electionTimeoutMinMs must be at least twice heartbeatMs, or followers depose a healthy leader",
    );
  }
  return config;
}
