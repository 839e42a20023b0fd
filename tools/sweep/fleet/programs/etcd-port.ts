// etcd's API on the simulator's message network. It stands in for the wire protocols only: logins, rights and the
// services are the node's own.

import { publicError } from "../../../../etcd/wire/exchange.js";
import type * as M from "../../../../etcd/messages.js";
import { UNLIMITED_MEMORY, type Call } from "../../../../etcd/rpc.js";
import type { ListenOptions, WireServer } from "../../../../etcd/wire/index.js";
import { makeService } from "../../../../labrpc/internal.js";
import type { Process } from "../../../../sim/internal.js";
import { silentLogger } from "../../../../transport/index.js";

/** The methods that programs call, with their requests and responses. */
export interface EtcdMethods {
  authenticate: { request: M.AuthenticateRequest; response: M.AuthenticateResponse };
  range: { request: M.RangeRequest; response: M.RangeResponse };
  txn: { request: M.TxnRequest; response: M.TxnResponse };
}

export interface EtcdCall {
  readonly method: keyof EtcdMethods;
  readonly token: string;
  readonly request: unknown;
}

/** A response, or the gRPC status of an error. */
export type EtcdReply = { readonly response: unknown } | { readonly status: number; readonly message: string };

export const ETCD_METHOD = "Etcd.Call";

/** A replacer for JSON. The store returns a long value as bytes, also if it is text. */
function asText(this: Record<string, unknown>, key: string, value: unknown): unknown {
  const original = this[key];
  if (original instanceof Uint8Array) return Buffer.from(original).toString();
  return typeof value === "bigint" ? String(value) : value;
}

/** Returns the function with which a node opens its etcd port in this process. */
export function etcdPortOf(process: Process): (options: ListenOptions) => Promise<WireServer> {
  return async ({ services, host, port }) => {
    const handle = async ({ method, token, request }: EtcdCall): Promise<EtcdReply> => {
      const credentials = { token, certificate: undefined, address: "" };
      try {
        // The caller of `authenticate` has no token yet, so it is not identified and has no rights.
        const identified = method === "authenticate" ? undefined : services.identify(credentials);
        const { signal } = new AbortController();
        const rights = typeof identified === "function" ? await identified(signal) : identified;
        const share = { holder: rights?.user ?? "", memory: UNLIMITED_MEMORY };
        const call = { ...share, credentials, rights, requiresLeader: false, signal } as Call;
        // The wire leaves out the fields that are undefined.
        return { response: JSON.parse(JSON.stringify(await services[method](request as never, call), asText)) };
      } catch (error) {
        const shown = publicError(error, method, silentLogger);
        return { status: shown.status, message: (error as Error).message };
      }
    };
    process.serve(makeService("Etcd", { Call: handle }));
    return { address: { host, port }, connections: 1, endStreams: () => {}, close: async () => process.serve() };
  };
}
