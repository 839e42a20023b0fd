// @module-tag slow
// A wrapper may choose the key from its caller, so the adapters must not answer one caller with another's read.

import { AsyncLocalStorage } from "node:async_hooks";
import { EventEmitter } from "node:events";
import { promisify } from "node:util";

import { expect, test } from "vitest";

import { sessionStore } from "../../adapters/express-session.js";
import type { Clerk } from "../../kvraft/index.js";
import { withSlowSyncs } from "../harness/sim/slow-syncs.js";

const TENANTS = ["acme", "globex", "initech"];

/** Wraps a Clerk, so that each key gets the prefix of the tenant that makes the call. */
function perTenant(clerk: Clerk, tenant: AsyncLocalStorage<string>): Clerk {
  return new Proxy(clerk, {
    get(target, name) {
      if (!["entry", "put", "touch"].includes(name as string)) return target[name];
      return (key: string, ...rest: unknown[]) => target[name](`${tenant.getStore()}/${key}`, ...rest);
    },
  });
}

test.each(["touch", "set"])("tenants that get and %s the same session id each see their own session", (write) =>
  withSlowSyncs(async ({ clerk, latencies }) => {
    const tenant = new AsyncLocalStorage<string>();
    const store = sessionStore({ Store: EventEmitter }, perTenant(clerk, tenant), { prefix: "s/" });
    const call = (name: string, ...args: unknown[]) => promisify(store[name])("id", ...args);
    for (const owner of TENANTS) await tenant.run(owner, () => call("set", { cookie: {}, owner }));

    const tenantOf = (request: number) => TENANTS[request % TENANTS.length];
    const owners: string[] = [];
    await latencies(30, 2, (request) =>
      tenant.run(tenantOf(request), async () => {
        const session = await call("get");
        owners[request] = session.owner;
        await call(write, session);
      }),
    );
    expect(owners).toEqual(Array.from({ length: 30 }, (_, request) => tenantOf(request)));
    tenant.disable();
  }),
);
