import type { Lock, Runtime, RuntimeOptions, VersionedClerk } from "../index.js";

// The tests run the lock on this store. To use the shipped one instead of yours, change "./kvsrv.js" to "kvraft/labs".
export { makeKVSrvClerk, startKVSrv } from "./kvsrv.js";

// A lock that is built only from the versioned store's get and put. Run `npx kvraft lab lock` after each change.

class StoreLock implements Lock {
  readonly clerk: VersionedClerk;
  /** The name of the lock. Use it as the key that holds the lock's state. */
  readonly name: string;
  readonly runtime: Runtime;
  /** This id tells this handle from those of other clients. */
  readonly id: string;

  constructor(clerk: VersionedClerk, name: string, { runtime }: RuntimeOptions) {
    this.clerk = clerk;
    this.name = name;
    this.runtime = runtime;
    this.id = String(runtime.random.int(1, 2 ** 48));
  }

  async acquire(): Promise<void> {
    // TODO: return once this handle holds the lock. While another client holds it, poll with
    // `this.runtime.clock.sleep`. A put may return ErrMaybe: how can you find out whether it was applied?
    throw new Error("Lock.acquire is not written yet");
  }

  async release(): Promise<void> {
    // TODO: free the lock. After ErrMaybe, another client may already hold it.
    throw new Error("Lock.release is not written yet");
  }
}

export function makeLock(clerk: VersionedClerk, name: string, options: RuntimeOptions): Lock {
  return new StoreLock(clerk, name, options);
}
