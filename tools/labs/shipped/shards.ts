// The lab tester's reference solution of the labs 5A to 5C: kvraft's own sharded store behind the labs' interfaces.

import type { LogOptions, ReplicatedLog } from "../../../consensus/index.js";
import { makeClerk, startKVServer, type Clerk } from "../../../kvraft/internal.js";
import { KvraftError } from "../../../runtime/index.js";
import { makeShardClerk, ShardController, startShardServer } from "../../../shards/internal.js";
import type { MoveEvent, MoveOptions, ShardOptions } from "../../../shards/internal.js";
import type { Persister } from "../../../storage/index.js";
import type { VersionedClerk } from "../contract-2025.js";
import type { ShardClientOptions, ShardCtrler } from "../shards/contract.js";
import { nameOfGroup } from "../shards/steps.js";
import type { ClientExtras, ShardSolutions } from "../shards/solutions.js";
import { adaptClerk } from "./kv.js";

/**
 * How long a clerk waits for the outcome of a write whose group has left. The tests shut such a group down at once, so
 * a long wait is pointless.
 */
const IN_DOUBT_MS = 200;

export function shippedShards(
  engine: (options: LogOptions) => ReplicatedLog,
): ShardSolutions<{ readonly persister: Persister }> {
  return {
    startConfigStore: (options) => startKVServer({ ...options, engine }),
    startShardGroup: ({ group: _group, ...options }) => startShardServer({ ...options, engine }),
    makeShardCtrler,
    makeShardKVClerk: (_, options) =>
      settleDoubts(closeOnAbort(makeShardClerk(productOptionsOf(options)), options.signal)),
  };
}

/** Closes a clerk when its client is killed. The cut-off clerk cannot end its sessions, so that error is ignored. */
export function closeOnAbort(clerk: Clerk, signal: AbortSignal): Clerk {
  signal.addEventListener("abort", () => void clerk.close().catch(() => {}));
  return clerk;
}

/** Returns the options of a mover that notes its steps in `history`, and ends with its client. */
export function tracing({ history, signal }: ClientExtras): MoveOptions {
  const onEvent = ({ step, shard, epoch, from, to, problem }: MoveEvent): void => {
    const path = step === "dropped" ? nameOfGroup(from) : `${nameOfGroup(from)} → ${nameOfGroup(to)}`;
    history.step(shard, { action: () => `epoch ${epoch}, ${path}: ${step}`, outcome: () => problem ?? "OK" });
  };
  return { onEvent, signal };
}

function productOptionsOf({ configStore, endsOf, runtime, signal }: ShardClientOptions & ClientExtras): ShardOptions {
  return { map: closeOnAbort(makeClerk([configStore], { runtime }), signal), endsOf, runtime, inDoubtMs: IN_DOUBT_MS };
}

function makeShardCtrler(options: ShardClientOptions & ClientExtras): ShardCtrler {
  const controller = new ShardController(productOptionsOf(options));
  const moving = tracing(options);
  return {
    async initConfig(config) {
      await controller.init(config);
      // The course's first group starts with its shards. Here a mover creates them, once that group is running.
      controller.resume(moving).catch((error: unknown) => {
        if (!options.signal.aborted) throw error;
      });
    },
    query: () => controller.current(),
    changeConfigTo: async (config) => void (await controller.changeTo(config, moving)),
    initController: () => controller.resume(moving),
  };
}

/** Repeats a put whose group left before it replied. The version keeps it from being applied twice. */
function settleDoubts(routed: Clerk): VersionedClerk {
  const clerk = adaptClerk(routed);
  return {
    get: clerk.get,
    async put(key, value, version) {
      for (let isInDoubt = false; ; isInDoubt = true) {
        try {
          const result = await clerk.put(key, value, version);
          return isInDoubt && result === "ErrVersion" ? "ErrMaybe" : result;
        } catch (error) {
          if (!(error instanceof KvraftError && error.code === "GROUP_LEFT")) throw error;
        }
      }
    },
  };
}
