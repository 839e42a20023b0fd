import { Server, type ClientEnd } from "../../../labrpc/internal.js";
import { timeOfDay, type Runtime } from "../../../runtime/index.js";
import { StoppedError, type CopyStore, type StateCopy } from "../../../service/internal.js";
import { resolveLimits, type TransportLimits } from "../../../transport/index.js";
import { NODE_GROUP } from "../../config/settings.js";
import { localEnd } from "../../client/ends.js";
import type { Peers } from "../peers/peers.js";
import { downloadGroup } from "../../admin/backup/download.js";
import { onlineBackup, type BackupRoute, type OpenDormant } from "../../admin/backup/online.js";
import type { BackupOptions } from "../../backup/options.js";
import { BackupSender, type SenderOptions } from "./sender.js";

export interface NodeBackupsOptions extends Pick<
  SenderOptions,
  "config" | "clusterIdentity" | "groups" | "allGroups" | "access"
> {
  readonly runtime: Runtime;
  readonly limits: Partial<TransportLimits> | undefined;
  /** Returns the node's peers, which exist once it has started. */
  readonly peers: () => Pick<Peers, "endsOf" | "ids"> | undefined;
}

/** A node's part in backups: it sends the groups that it leads, and takes backups for the program that embeds it. */
export class NodeBackups extends BackupSender {
  readonly #options: NodeBackupsOptions;
  readonly #local: ClientEnd;
  #isStopped = false;

  constructor(options: NodeBackupsOptions) {
    const { maxClientFrameBytes } = resolveLimits(options.limits);
    const { runtime } = options;
    super({
      ...options,
      clock: runtime.clock,
      timeOfDay: () => timeOfDay(runtime),
      maxFrameBytes: maxClientFrameBytes,
    });
    this.#options = options;
    const server = new Server();
    server.addService(this.service);
    this.#local = localEnd(server);
  }

  backup(options?: BackupOptions, openDormant?: OpenDormant): AsyncIterable<Uint8Array> {
    const { config, peers } = this.#options;
    return onlineBackup(
      this.#routeTo(() => [config.myid, ...(peers()?.ids ?? [])]),
      options,
      openDormant,
    );
  }

  /** Copies the state of one group from node `id`, which must lead it. @throws BackupError, AbortError */
  copyOf(group: string, id: number, signal: AbortSignal, store: CopyStore): Promise<StateCopy> {
    return downloadGroup(
      this.#routeTo(() => [id]),
      group,
      signal,
      store,
    );
  }

  #routeTo(ids: BackupRoute["ids"]): BackupRoute {
    const { runtime, config, peers } = this.#options;
    const endOf = (id: number): ClientEnd | undefined =>
      id === config.myid ? this.#local : peers()?.endsOf(NODE_GROUP).get(id);
    return {
      runtime,
      ids,
      call: (id, method, args) => endOf(id)?.call(method, args) ?? Promise.resolve(null),
      fatalError: () => (this.#isStopped ? new StoppedError("the node was closed before the backup completed") : null),
    };
  }

  override close(): void {
    this.#isStopped = true;
    super.close();
  }
}
