// A workload of the lab tester for the labs `kvsrv` and `kv`, whose put succeeds only at the key's current version.

import { forkRandom } from "../../../runtime/index.js";
import type { PutResult } from "../contract-2025.js";
import { marker } from "./kv-checks.js";
import { type Lab, LabError } from "../lab.js";
import type { RecordedClerk } from "./versioned-history.js";

/** Clients that race to put on the same keys of a versioned store, and the count of their results. */
export class Race {
  readonly #lab: Lab;
  readonly #keys: readonly string[];
  /** The results of the puts on the first key. */
  readonly #results: Record<PutResult, number> = { OK: 0, ErrMaybe: 0, ErrVersion: 0, ErrNoKey: 0 };
  #puts = 0;

  constructor(lab: Lab, keys: readonly string[]) {
    this.#lab = lab;
    this.#keys = keys;
  }

  /**
   * Runs one client until `stopped`: it reads a key, thinks for up to `thinkMs`, and puts at the version that it has
   * read. A reliable call takes no virtual time, so the pause is what lets other clients overtake this one, and lets
   * the race end.
   */
  async run(client: number, clerk: RecordedClerk, thinkMs: number, stopped: () => boolean): Promise<void> {
    const random = forkRandom(this.#lab.runtime.random, `client ${client}`);
    while (!stopped()) {
      const index = random.int(0, this.#keys.length - 1);
      const key = this.#keys[index] as string;
      const { version } = await clerk.get(key);
      await this.#lab.sleep(random.int(0, thinkMs));
      const result = await clerk.put(key, marker(client, this.#puts++), version);
      if (index === 0) this.#results[result]++;
    }
  }

  /**
   * Checks that the first key's version counts the puts that took effect, once all clients have ended. With
   * `isFaultless`, no reply has been lost, so every such put must have returned OK.
   */
  async checkCount(clerk: RecordedClerk, isFaultless: boolean): Promise<void> {
    const key = this.#keys[0] as string;
    const { version } = await clerk.get(key);
    const { OK, ErrMaybe } = this.#results;
    if (version >= OK && version <= OK + (isFaultless ? 0 : ErrMaybe)) return;
    const counts = `${OK} puts returned OK and ${ErrMaybe} returned ErrMaybe`;
    const network = isFaultless ? " on a network that loses nothing" : "";
    throw new LabError(`${key} is at version ${version}, but ${counts}${network}`, "versions");
  }
}
