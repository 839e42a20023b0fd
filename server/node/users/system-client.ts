// The client with which a node writes to the system group. An older leader may serve that group below
// `MIN_SERVING_VERSION`, where this release's commands mean something else. So they wait for this node's replica to
// serve.

import { poll, type Clock } from "../../../runtime/index.js";
import { MIN_SERVING_VERSION, VersionError, versionTooLow } from "../../../service/internal.js";
import type { ClientOptions, ServiceCallOptions } from "../../../service/internal.js";
import { GroupClient } from "../group/client.js";
import type { Group } from "../group/group.js";
import { UnavailableError } from "../../protocol/unavailable.js";

/** A replica that is merely starting serves within this time, if it has a leader. */
const SERVING_WAIT = { intervalMs: 20, timeoutMs: 2000 };

export class SystemClient extends GroupClient<unknown, unknown, unknown> {
  readonly #service: Group["service"];
  readonly #clock: Clock;

  constructor(group: Group, options: ClientOptions) {
    super(group, options);
    this.#service = group.service;
    this.#clock = options.runtime.clock;
  }

  /** @throws VersionError or UnavailableError if the replica does not serve in time. Nothing was sent then. */
  override submit(command: unknown, options: ServiceCallOptions = {}): Promise<unknown> {
    if (this.#service.state.isServing) return super.submit(command, options);
    return this.#untilServing(options.signal).then(() => super.submit(command, options));
  }

  async #untilServing(signal: AbortSignal | undefined): Promise<void> {
    const service = this.#service;
    if (await poll(this.#clock, { ...SERVING_WAIT, ...(signal && { signal }) }, () => service.state.isServing)) return;
    if (!service.isCurrent) throw new UnavailableError("this node has not caught up with a leader yet; try again");
    throw new VersionError(versionTooLow(MIN_SERVING_VERSION, service.versions.cluster, /* isCluster */ true));
  }
}
