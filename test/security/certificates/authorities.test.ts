// @module-tag slow

import { X509Certificate } from "node:crypto";
import { connect as connectTcp } from "node:net";
import { connect as connectTls } from "node:tls";

import { describe, expect, onTestFinished, test } from "vitest";

import { Server } from "../../../labrpc/index.js";
import { connect, type NodeOptions } from "../../../server/index.js";
import { connectTo, listen, namesAnyNode, type TransportTls } from "../../../transport/index.js";
import { EtcdClient, PROTOCOLS } from "../../harness/process/etcd-client.js";
import { EtcdNodes } from "../../harness/process/etcd-nodes.js";
import { stallFreeRuntime } from "../../harness/process/stalls.js";
import { until } from "../../harness/waiting.js";
import { Authority, type Issued } from "../../transport/certificates.js";
import { PemFiles, recorder } from "./pem-files.js";
import { closed, DENIED, INVALID, NO_CERTIFICATE, NO_LOGIN, SECRET } from "../etcd-scene.js";

const WAIT_MS = 20_000;
const nodes = new Authority("nodes");
const clients = new Authority("etcd-ca");
/** As cert-manager issues it: for servers only, with an RSA key and an intermediate certificate. */
const etcdTls = new Authority("issuer", { parent: clients }).issueFor({
  names: ["127.0.0.1"],
  usage: "server",
  isRsa: true,
});
const API_SERVER = "kube-apiserver-etcd-client";
const apiServer = clients.issueFor({
  commonName: API_SERVER,
  organization: "system:masters",
  usage: "client",
  isRsa: true,
});
const put = (client: EtcdClient, key: string) => client.call("put", { key });

async function start(options: Partial<NodeOptions>) {
  const { logger, linesWith } = recorder();
  const cluster = await EtcdNodes.start(1, { logger, ...options });
  const ca = [nodes.certificate, clients.certificate];
  const as = (tls: Partial<Issued> = {}, protocol: (typeof PROTOCOLS)[number] = "grpc", token?: string) =>
    closed(new EtcdClient({ port: cluster.port(1), protocol, token, tls: { ...tls, ca } }));
  const native = (tls = options.tls) =>
    closed(connect({ nodes: cluster.nodes.addresses, tls, secret: options.secret, runtime: stallFreeRuntime() }));
  return { cluster, as, native, linesWith };
}

describe("a certificate of the etcd port's own authority never counts as a node's", () => {
  const tls = nodes.issue("1");

  test.each<[string, Partial<NodeOptions>]>([
    ["TLS", { tls }],
    ["a secret", { secret: SECRET }],
    ["both", { tls, secret: SECRET }],
  ])("if the native port has %s", async (_what, options) => {
    const { cluster, as, native, linesWith } = await start({ ...options, etcdTls });
    expect(cluster.url(1)).toBe(`https://127.0.0.1:${cluster.port(1)}`);
    await put(as(apiServer), "as default");
    const { users } = native();
    await users.remove("default");
    await users.set(API_SERVER, { write: ["/registry/"] });
    for (const protocol of PROTOCOLS) {
      await put(as(apiServer, protocol), "/registry/pods");
      await expect(put(as(apiServer, protocol), "other")).rejects.toMatchObject(DENIED);
      await expect(as(clients.issue("1"), protocol).call("status")).rejects.toMatchObject(DENIED);
      for (const each of [{}, tls]) await expect(put(as(each, protocol), "k")).rejects.toMatchObject(NO_CERTIFICATE);
    }
    if (options.tls === undefined) return;
    native({ ...clients.issue("1"), ca: tls.ca });
    await until(WAIT_MS, "a refusal", () =>
      linesWith("a TLS handshake failed").some((line) => line.includes("CN=etcd-ca")),
    );
  });

  test("if the native port is open, and there are no users, the etcd port still needs a certificate", async () => {
    const { as } = await start({ etcdTls });
    await put(as(apiServer), "k");
    await expect(put(as(), "k")).rejects.toMatchObject(NO_CERTIFICATE);
    await expect(as().login("root", "x")).rejects.toMatchObject(NO_CERTIFICATE);
  });
});

describe("an intermediate authority of the etcd port admits no other authority of its root", () => {
  const [own, sibling] = ["etcd", "kubernetes"].map((name) => new Authority(name, { parent: clients }));

  test("etcdTls.ca needs no root, also after a renewal", async () => {
    const files = new PemFiles({ ...etcdTls, ca: own.certificate });
    const { as, linesWith } = await start({ secret: SECRET, etcdTls: files.setting });
    const withChain = own.issue("web");
    for (const cert of [withChain.cert, withChain.cert.replace(own.certificate, "")]) {
      await put(as({ ...withChain, cert }), "k");
    }
    for (const other of [sibling, clients]) {
      await expect(put(as(other.issue("web")), "k")).rejects.toMatchObject(NO_CERTIFICATE);
    }

    files.write({ ca: sibling.certificate });
    await until(WAIT_MS, "the renewal", () => linesWith("renewed certificate files").length > 0);
    await put(as(sibling.issue("web")), "k");
    await expect(put(as(withChain), "k")).rejects.toMatchObject(NO_CERTIFICATE);
  });

  test("tls.ca needs the root, and the log says so", async () => {
    const { as, linesWith } = await start({ tls: { ...nodes.issue("1", "127.0.0.1"), ca: own.certificate } });
    await expect(put(as(own.issue("web")), "k")).rejects.toMatchObject(NO_CERTIFICATE);
    expect(linesWith("add its root")).toHaveLength(1);
  });
});

describe("an etcd port that allows passwords refuses a caller with neither a password nor a certificate", () => {
  const tls = nodes.issue("1", "127.0.0.1");
  const { cert, key } = etcdTls;

  test.each<[string, Partial<NodeOptions>, Authority | null]>([
    ["its own authority", { etcdTls }, clients],
    ["the nodes' certificate", { tls }, nodes],
    ["its own certificate and the nodes' authority", { tls, etcdTls: { cert, key } }, nodes],
    ["no authority", { etcdTls: { cert, key } }, null],
  ])("with %s", async (_what, options, authority) => {
    const { as, native, linesWith } = await start({ ...options, secret: SECRET, etcdAllowPassword: true });
    const { users } = native();
    await users.remove("default");
    const secret = (await users.set("web", { write: ["a/"] })) as string;
    const web = as();
    await web.login("web", secret);
    await put(web, "a/1");
    await expect(put(web, "b")).rejects.toMatchObject(DENIED);
    for (const each of [{}, new Authority("foreign").issue("web")]) {
      await expect(put(as(each), "a/1")).rejects.toMatchObject(NO_LOGIN);
    }
    expect(linesWith("neither a token nor a certificate")).toHaveLength(2);
    if (authority === null) return;
    await put(as(authority.issue("web")), "a/1");
    await expect(put(as(authority.issue("1")), "a/1")).rejects.toMatchObject(DENIED);
    await expect(put(as(authority.issue("web"), "grpc", "wrong"), "a/1")).rejects.toMatchObject(INVALID);
  });
});

describe("with tls.nodeName, only certificates with that name count as nodes", () => {
  const nodeName = "kv-{id}.example.com";
  const named = (name: string): Issued & { nodeName: string } => ({ ...nodes.issue(name, "127.0.0.1"), nodeName });

  test.each<[name: string, pattern: string, isNode: boolean]>([
    ["KV-12.example.com", nodeName, true],
    ["kv-.example.com", nodeName, false],
    ["kv-x.example.com", nodeName, false],
    ["kv-1.example.com.evil", nodeName, false],
    ["*.example.com", nodeName, false],
    ["1", nodeName, false],
    ["peer", "peer", true],
    ["1", "peer", false],
  ])("%s under %s: %s", (name, pattern, isNode) => {
    for (const profile of [{ names: [name] }, { commonName: name, names: ["127.0.0.1", "localhost"] }]) {
      expect(namesAnyNode(new X509Certificate(nodes.issueFor(profile).cert), pattern)).toBe(isNode);
    }
  });

  test("for callers on both ports", async () => {
    const { as, native } = await start({ tls: named("kv-1.example.com") });
    await native(named("kv-7.example.com")).users.remove("default");
    await expect(native(named("1")).ready()).rejects.toMatchObject({ code: "REFUSED" });
    await put(as(named("kv-7.example.com")), "k");
    await expect(put(as(named("1")), "k")).rejects.toMatchObject(DENIED);
  });

  test("for peers, and for the server that a caller dials", async () => {
    const common = { runtime: stallFreeRuntime(), clusterId: "c" };
    const dial = async (serverName: string, tls: TransportTls, expectNodeId: string): Promise<void> => {
      await using server = await listen({ ...common, nodeId: "1", server: new Server(), tls: named(serverName) });
      const end = connectTo({ ...common, ...server.address, as: { nodeId: "2" }, tls, expectNodeId });
      onTestFinished(() => end.close());
      await end.ready({ timeoutMs: 5000 });
    };
    const peer = named("kv-2.example.com");
    for (const id of ["1", ""]) {
      await dial("kv-1.example.com", peer, id);
      await expect(dial("1", peer, id)).rejects.toThrow(`but tls.nodeName is "${nodeName}"`);
    }
    await expect(dial("kv-3.example.com", peer, "1")).rejects.toThrow('not node "1"');
    for (const name of ["2", "kv-3.example.com"]) {
      await expect(dial("kv-1.example.com", named(name), "1")).rejects.toThrow('does not name node "2"');
    }
  });
});

test("a refused TLS handshake logs its real reason, on both ports", async () => {
  const { cluster, linesWith } = await start({ tls: nodes.issue("1", "127.0.0.1") });
  const { certificate: ca } = nodes;
  const host = "127.0.0.1";
  const callers: [tls: object | null, line: RegExp][] = [
    [clients.issue("ada"), /not from an authority that this port trusts.*"subject":"CN=ada","issuer":"CN=etcd-ca"/],
    [nodes.issueFor({ commonName: "bob", days: [-9, -1] }), /has expired.*CN=bob.*"validTo"/],
    [nodes.issueFor({ commonName: "eve", days: [1, 9] }), /not valid yet/],
    [nodes.issueFor({ commonName: "www", usage: "server" }), /not for client authentication/],
    [{ ca: clients.certificate }, /refused this node's certificate/],
    [null, /does not use TLS/],
  ];
  for (const [port, text] of [
    [cluster.node(1).address.port, "warn a TLS handshake failed"],
    [cluster.port(1), "warn a TLS handshake on the etcd port failed"],
  ] as const) {
    // A health check that only connects causes no line.
    connectTcp(port, host).end().resume();
    for (const [tls, line] of callers) {
      const trusted = tls !== null && "cert" in tls ? { ca } : {};
      const socket = tls === null ? connectTcp(port, host) : connectTls({ host, port, ...tls, ...trusted });
      socket.on("error", () => {}).write("GET / HTTP/1.1\r\n\r\n");
      const found = await until(WAIT_MS, String(line), () => linesWith(text).find((each) => line.test(each)));
      expect(found).toContain(host);
      socket.destroy();
    }
    expect(linesWith(text)).toHaveLength(callers.length);
  }
});
