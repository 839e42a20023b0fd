// The lab tester's reference solution of the lab `kvsrv`: one unreplicated server with versioned puts.

import { makeService, type ClientEnd } from "../../../labrpc/internal.js";
import { checkOptions, encode } from "../../../runtime/index.js";
import type { GetResult, KVSrv, PutResult, RuntimeOptions, VersionedClerk } from "../contract-2025.js";

interface PutArgs {
  readonly key: string;
  readonly value: string;
  readonly version: number;
}

const RETRY_MS = 100;

/**
 * Starts the shipped solution of the lab `kvsrv`. It keeps no sessions: the version alone makes a put apply at most
 * once.
 */
export function startKVSrv(options: RuntimeOptions): KVSrv {
  checkOptions("startKVSrv", options, ["runtime"]);
  const data = new Map<string, { readonly value: string; readonly version: number }>();
  const service = makeService("KVSrv", {
    Get: ({ key }: { key: string }): GetResult => {
      const entry = data.get(key);
      return entry ? { err: "OK", ...entry } : { err: "ErrNoKey", value: "", version: 0 };
    },
    Put: ({ key, value, version }: PutArgs): { err: PutResult } => {
      const stored = data.get(key)?.version ?? 0;
      if (version !== stored) return { err: stored === 0 ? "ErrNoKey" : "ErrVersion" };
      data.set(key, { value, version: version + 1 });
      return { err: "OK" };
    },
  });
  return { service, snapshot: () => encode([...data]) };
}

/** Creates a clerk for the server that the shipped `startKVSrv` starts. */
export function makeKVSrvClerk(server: ClientEnd, options: RuntimeOptions): VersionedClerk {
  checkOptions("makeKVSrvClerk", options, ["runtime"]);
  const { runtime } = options;
  const call = async <Reply extends object>(method: string, args: object): Promise<[Reply, isResent: boolean]> => {
    for (let isResent = false; ; isResent = true) {
      const reply = await server.call<Reply>(method, args);
      if (reply !== null) return [reply, isResent];
      await runtime.clock.sleep(RETRY_MS);
    }
  };
  return {
    get: async (key) => (await call<GetResult>("KVSrv.Get", { key }))[0],
    put: async (key, value, version) => {
      const [{ err }, isResent] = await call<{ err: PutResult }>("KVSrv.Put", { key, value, version });
      return isResent && err === "ErrVersion" ? "ErrMaybe" : err;
    },
  };
}
