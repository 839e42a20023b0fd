import { EntryType } from "../../../consensus/core/index.js";
import {
  RaftCore,
  resolveReplicaConfig,
  type ReplicaConfig,
  type Reply,
  type Request,
} from "../../../raft/core/index.js";
import { hashBytes } from "../../../tools/sweep/hash.js";
import { Oracle } from "../../../tools/sweep/invariants/oracle.js";
import { formatDisk, type Disk, type TakenSnapshot } from "./core-disks.js";
import type { EngineClusterOptions } from "./engine-cluster.js";
import { EngineStory } from "./engine-story.js";

export interface CoreClusterOptions extends EngineClusterOptions<Request, Reply> {
  readonly config?: Partial<ReplicaConfig>;
  /** The initial disk content of each server. */
  readonly disks?: readonly Disk[];
}

/** The sweep's oracle, extended to accept state that predates the test. */
class CoreOracle extends Oracle {
  /** Declares a preexisting snapshot, whose content counts as committed. */
  given({ index, term, data }: TakenSnapshot): void {
    this.committed[index - 1] = { term, type: EntryType.command, inTerm: term };
    this.maxCommitted = Math.max(this.maxCommitted, index);
    this.snapshots.set(index, new Set([hashBytes(data)]));
  }
}

/** A cluster of Raft cores; its oracle checks figure 3 of the paper. */
export class CoreCluster extends EngineStory<Request, Reply, RaftCore> {
  declare readonly oracle: CoreOracle;

  constructor(size: number, options: CoreClusterOptions = {}) {
    super(
      size,
      {
        config: resolveReplicaConfig(options.config ?? {}),
        makeCore: (coreOptions) => new RaftCore(coreOptions),
        makeOracle: (servers, fail) => new CoreOracle(servers, fail),
        events: ["stepped", "released"],
        senderOf: (message) => (message.type === "requestVote" ? message.candidate : message.leader),
      },
      options,
    );
    for (const n of this.all) {
      const content = options.disks?.[n] ?? {};
      if (content.snapshot !== undefined) this.oracle.given(content.snapshot);
      const write = formatDisk(this.disk(n), content);
      this.tell("writing", n, { write });
      this.tell("durable", n, { write });
      this.restart(n);
    }
  }

  /** Returns the terms of the in-memory entries after the snapshot. */
  logTerms(n: number): number[] {
    const { log } = this.core(n).state;
    const count = log.lastIndex - log.lastIncludedIndex;
    return Array.from({ length: count }, (_, i) => log.termAt(log.lastIncludedIndex + 1 + i)!);
  }
}

/** Server 0 leads and has committed one entry of its term, and nothing is in flight. */
export function serving(config: Partial<ReplicaConfig> = {}, size = 3): CoreCluster {
  const cluster = new CoreCluster(size, { config }).begin();
  cluster.propose(0, "first");
  cluster.deliverAll();
  cluster.sent.length = 0;
  return cluster;
}
