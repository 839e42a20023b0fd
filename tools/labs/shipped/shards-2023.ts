// The lab tester's reference solution of the labs 4A and 4B: kvraft's own sharded store behind the labs' interfaces.
// The configuration service is the shard map, an ordinary replicated store. Its clerk computes each change, and a mover
// in the background moves the shards.

import type { LogOptions, ReplicatedLog } from "../../../consensus/index.js";
import { makeClerk, startKVServer, type Clerk } from "../../../kvraft/internal.js";
import type { ClientEnd } from "../../../labrpc/internal.js";
import { checkOptions, type Runtime } from "../../../runtime/index.js";
import {
  AlreadyShardedError,
  firstConfig,
  joinGroups,
  leaveGroups,
  makeShardClerk,
  moveShard,
} from "../../../shards/internal.js";
import { NotShardedError, ShardController, startShardServer } from "../../../shards/internal.js";
import type { ShardConfig, ShardOptions } from "../../../shards/internal.js";
import type { Persister } from "../../../storage/index.js";
import type { ClerkOptions, KVServer, KVServerOptions } from "../contract.js";
import { SHARD_COUNT_2023, shardOfKey2023, type ConfigClerk, type ShardClerkOptions } from "../shards/contract-2023.js";
import type { ClientExtras, ShardSolutions2023 } from "../shards/solutions.js";
import { makeVisibleRaft, SERVER_OPTIONS } from "./rsm.js";
import { closeOnAbort, tracing } from "./shards.js";

/**
 * How long a clerk waits for the outcome of a write whose group has left. The groups of 4B always come back, so this
 * outlasts any test.
 */
const IN_DOUBT_MS = 600_000;

/**
 * Starts one server of the shipped solution of the lab 4A, on the shipped Raft. It needs the persister that the tests
 * pass.
 */
export function startConfigServer(options: KVServerOptions): KVServer {
  checkOptions("startConfigServer", options, ["servers", "maxRaftState", ...SERVER_OPTIONS]);
  const { servers, me, persister, maxRaftState, runtime } = options;
  return startKVServer({
    servers,
    me,
    persister: persister as Persister,
    maxRaftState,
    runtime,
    engine: makeVisibleRaft,
  });
}

/** Creates a clerk for the servers that the shipped `startConfigServer` starts. */
export function makeConfigClerk(servers: readonly ClientEnd[], options: ClerkOptions): ConfigClerk {
  checkOptions("makeConfigClerk", options, ["runtime"]);
  const { runtime } = options;
  return configClerkOn(makeClerk(servers, { runtime }), runtime);
}

export function shippedShards2023(
  engine: (options: LogOptions) => ReplicatedLog,
): ShardSolutions2023<{ readonly persister: Persister }> {
  return {
    startConfigServer: (options) => startKVServer({ ...options, engine }),
    makeConfigClerk: (servers, { runtime }) => configClerkOn(makeClerk(servers, { runtime }), runtime),
    startShardServer: ({ group: _group, configServers: _configServers, endsOf: _endsOf, ...options }) =>
      startShardServer({ ...options, shardOf: shardOfKey2023, engine }),
    makeShardClerk: (options) => closeOnAbort(makeShardClerk(productOptionsOf(options)), options.signal),
    makeMover(options) {
      const controller = new ShardController(productOptionsOf(options));
      return {
        run: () => controller.run(tracing(options)),
        ownerOf: async (shard) => (await controller.state()).placements[shard]?.owner?.name,
      };
    },
  };
}

function productOptionsOf({ configServers, endsOf, runtime, signal }: ShardClerkOptions & ClientExtras): ShardOptions {
  const map = closeOnAbort(makeClerk(configServers, { runtime }), signal);
  return { map, endsOf, runtime, shardOf: shardOfKey2023, inDoubtMs: IN_DOUBT_MS };
}

function configClerkOn(map: Clerk, runtime: Runtime): ConfigClerk {
  const controller = new ShardController({ map, endsOf: () => [], runtime });
  /** The first clerk that finds the map empty stores configuration 0. */
  const query = async (number?: number): Promise<ShardConfig> => {
    try {
      return await controller.query(number);
    } catch (error) {
      if (!(error instanceof NotShardedError)) throw error;
    }
    await controller.init(firstConfig(SHARD_COUNT_2023)).catch((error: unknown) => {
      if (!(error instanceof AlreadyShardedError)) throw error;
    });
    return controller.query(number);
  };
  /** Starts over if a concurrent change has taken the next number. */
  const change = async (next: (config: ShardConfig) => ShardConfig): Promise<void> => {
    for (;;) if (await controller.propose(next(await query()))) return;
  };
  return {
    query,
    join: (groups) => change((config) => joinGroups(config, groups)),
    leave: (names) => change((config) => leaveGroups(config, names)),
    move: (shard, name) => change((config) => moveShard(config, shard, name)),
  };
}
