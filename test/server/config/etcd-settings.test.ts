import { describe, expect, test } from "vitest";

import { advertisedUrl } from "../../../server/node/ports/etcd-port.js";
import { resolveNode } from "../../../server/config/config.js";
import { nodeSettings } from "../../../server/config/settings.js";
import { combine } from "../../../server/config/sources.js";
import { unknownVariables } from "../../../server/config/unknown-variables.js";
import { openStore } from "../../../server/index.js";
import { configErrorOf } from "../../harness/process/nodes.js";

const good = { nodes: [{ id: 1, host: "127.0.0.1", port: 7001 }], myid: 1, etcdPort: 2379 };

describe("the settings of etcd's API", () => {
  test("default to no port, and with a port to loopback and the first group", () => {
    expect(resolveNode({ ...good, etcdPort: undefined }).etcd).toBeUndefined();
    expect(resolveNode({ ...good, groups: ["a", "b"] }).etcd).toEqual({
      host: "127.0.0.1",
      port: 2379,
      group: "a",
      allowsPassword: false,
      maxTxnOps: 128,
      maxRequestBytes: 1.5 * 2 ** 20,
      keepsHistory: true,
    });
  });

  test.each<[what: object, field: string, message: RegExp]>([
    [{ etcdPort: 65_536 }, "etcdPort", /from 0 to 65535/],
    [{ etcdPort: 7001 }, "etcdPort", /7001 is already used by the node itself/],
    [{ httpPort: 2379, etcdHost: "::" }, "etcdPort", /2379 is already used by httpPort/],
    [{ etcdPort: undefined, etcdHost: "localhost" }, "etcdPort", /because etcdHost is given/],
    [{ etcdPort: undefined, etcdUrl: "http://a:1" }, "etcdPort", /because etcdUrl is given/],
    [{ etcdPort: undefined, etcdGroup: "kv" }, "etcdPort", /because etcdGroup is given/],
    [{ etcdPort: undefined, historyRetention: "1h" }, "etcdPort", /because historyRetention is given/],
    [{ historyRetention: 1 }, "historyRetention", /1000/],
    [{ etcdVersion: "3.6" }, "etcdVersion", /three numbers/],
    [{ etcdVersion: "v3.6.9" }, "etcdVersion", /three numbers/],
    [{ etcdMaxTxnOps: 4097 }, "etcdMaxTxnOps", /from 1 to 4096/],
    [{ etcdMaxRequestBytes: "16MiB" }, "etcdMaxRequestBytes", /15728640/],
    [{ etcdHost: "localhost:2379" }, "etcdHost", /without a port/],
    [{ etcdHost: "http://localhost" }, "etcdHost", /without a port/],
    [{ etcdUrl: "a:2379" }, "etcdUrl", /such as http:\/\/10\.0\.0\.1:2379, not "a:2379"/],
    [{ etcdUrl: "http://a" }, "etcdUrl", /a host and a port/],
    [{ etcdUrl: "http://a:0" }, "etcdUrl", /a host and a port/],
    [{ etcdUrl: "http://a:1/v3" }, "etcdUrl", /a host and a port/],
    [{ etcdUrl: "http://a:1,http://b:1" }, "etcdUrl", /one URL/],
    [{ etcdUrl: "http://0.0.0.0:1" }, "etcdUrl", /that clients can connect to/],
    [{ etcdGroup: "vk" }, "etcdGroup", /one of the key\/value groups \(kv\), not "vk"/],
    [{ etcdGroup: "users" }, "etcdGroup", /one of the key\/value groups/],
    [{ groups: [] }, "groups", /etcdPort needs a key\/value group/],
    [{ etcdURL: "http://a:1" }, "etcdURL", /etcdUrl/],
  ])("refuse %j", (what, field, message) => {
    const error = configErrorOf(() => resolveNode({ ...good, ...what }));
    expect([error.field, error.message]).toEqual([field, expect.stringMatching(message)]);
  });

  test.each<[what: object, hasTls: boolean, url: string]>([
    [{}, false, "http://127.0.0.1:5"],
    [{ etcdHost: "::1" }, true, "https://[::1]:5"],
    [{ etcdHost: "0.0.0.0" }, false, "http://kv1:5"],
    [{ etcdUrl: " https://proxy:443/" }, false, "https://proxy:443"],
  ])("%j with TLS %s advertises %s", (what, hasTls, url) => {
    expect(advertisedUrl(resolveNode({ ...good, ...what }).etcd!, 5, "kv1", hasTls)).toBe(url);
  });

  test("come from variables and flags, but not from a Kubernetes Service named kvraft-etcd", () => {
    const environment = { KVRAFT_ETCD_PORT: "2379", KVRAFT_ETCD_URL: "http://a:1" };
    const given = combine(nodeSettings, { environment, flags: { etcdPort: "2380" } });
    expect(given).toEqual({ etcdPort: 2380, etcdUrl: "http://a:1" });
    const links = {
      KVRAFT_ETCD_PORT: "tcp://10.0.0.1:2379",
      KVRAFT_ETCD_PORT_2379_TCP_PORT: "2379",
      KVRAFT_ETCD_SERVICE_HOST: "10.0.0.1",
      KVRAFT_SERVICE_PORT_ETCD: "2379",
    };
    expect([combine(nodeSettings, { environment: links }), unknownVariables(links)]).toEqual([{}, []]);
    expect(unknownVariables({ KVRAFT_ECTD_PORT: "1" })).toMatchObject([{ meant: "KVRAFT_ETCD_PORT" }]);
  });

  test("are not for openStore, which has no ports", async () => {
    await expect(openStore({ etcdPort: 0 } as object)).rejects.toThrow(/no option etcdPort; use startNode/);
  });
});
