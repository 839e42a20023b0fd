import { X509Certificate } from "node:crypto";

import { describe, expect, test } from "vitest";

import { connect } from "../../server/index.js";
import { SystemState } from "../../server/membership/system-state.js";
import { rememberedRemoval, removeUser } from "../../server/users/users.js";
import { clientNamesOf, clientOf, namesAnyNode } from "../../transport/index.js";
import { EtcdClient } from "../harness/process/etcd-client.js";
import { EtcdNodes } from "../harness/process/etcd-nodes.js";
import { Authority, type Profile } from "../transport/certificates.js";
import { CANCELED, closed, DENIED, INVALID, LIMIT, SECRET } from "./etcd.shared.js";
import { userNamed } from "./removal.shared.js";

const authority = new Authority("the cluster's");
const APP = { read: ["app/"], write: ["app/"] };

describe("a removed user's certificate gets nothing on either port, until the user is added again", () => {
  test.each([undefined, SECRET])("with the secret %j", async (secret) => {
    const cluster = await EtcdNodes.start(1, { tls: authority.issue("1", "kv1"), secret });
    const nodes = cluster.nodes.addresses;
    const owner = closed(connect({ nodes, tls: authority.issue("1"), secret: secret?.peer }));
    await owner.clerk.put("payroll", "5000");
    const tls = authority.issueFor({ commonName: "web", names: ["web.example.com"] });
    const native = (own = tls) => closed(connect({ nodes, tls: own, secret: secret?.client }));
    const etcd = closed(new EtcdClient({ port: cluster.port(1), tls: { ...tls, servername: "kv1" } }));
    const logIn = async () => secret && (await etcd.login("default", secret.client));

    // These connections begin as those of "default".
    const early = native();
    expect(await early.clerk.get("payroll", LIMIT)).toBe("5000");
    await logIn();
    const watch = etcd.stream("watch");
    watch.send({ createRequest: { key: "payroll" } });
    await watch.next();
    await owner.users.set("web", APP);
    await expect(early.clerk.get("payroll", LIMIT)).rejects.toMatchObject({ code: "NOT_PERMITTED" });
    await owner.users.remove("web");

    await owner.clerk.put("payroll", "6000");
    expect(await watch.next()).toMatchObject(CANCELED);
    for (const client of [early, native()])
      await expect(client.clerk.get("payroll", LIMIT)).rejects.toThrow('names user "web", which was removed');
    await expect(etcd.call("status")).rejects.toMatchObject(secret ? INVALID : DENIED);
    if (secret) await expect(logIn()).rejects.toThrow("authentication failed");
    expect(await native(authority.issue("other")).clerk.get("payroll", LIMIT)).toBe("6000");

    await owner.users.set("web", APP);
    await native().clerk.put("app/k", "v", LIMIT);
    await logIn();
    await etcd.call("range", { key: "app/k" });
  });
});

test("a certificate's common name counts as a user's name, and one that names several users is refused", () => {
  const users = new SystemState();
  for (const name of ["web", "ann", "old"]) users.apply(userNamed(name));
  users.apply(rememberedRemoval(removeUser("old"))!);
  const cases = [
    ["web", ["web.example.com"], /^web$/],
    ["web", ["web", "default"], /^web$/],
    ["1", ["web"], /^web$/],
    ["1", ["host"], /^default$/],
    ["web", ["ann"], /several users, "ann" and "web"/],
    ["old", ["web"], /"old", which was removed/],
  ] as const;
  for (const [commonName, names, expected] of cases) {
    const certificate = new X509Certificate(authority.issueFor({ commonName, names }).cert);
    const client = clientOf(users, clientNamesOf(certificate));
    expect(typeof client === "string" ? client : client.name).toMatch(expected);
    expect(namesAnyNode(certificate, undefined)).toBe(false);
  }
});

test.each<[Profile, string[]]>([
  [{ commonName: "Users", moreCommonNames: ["web"] }, ["Users", "web"]],
  [{ moreCommonNames: ["ann", "web"] }, ["ann", "web"]],
  [{ names: ["o'neil.example.com", "web"] }, ["web"]],
  [{ names: ["x, DNS:ann", 'x", DNS:ann, DNS:"', "web"] }, ["web"]],
  [{ commonName: "x + CN=ann\nCN=ann", names: ["web"] }, ["web"]],
  [{ commonName: "Users", moreCommonNames: ["1"] }, ["Users", "1"]],
  [{ commonName: "1", names: ["x,y"] }, ["1"]],
])("no name of a certificate hides another, or passes for two: %j", (profile, expected) => {
  const certificate = new X509Certificate(authority.issueFor(profile).cert);
  expect(clientNamesOf(certificate).filter((name) => /^\w+$/.test(name))).toEqual(expected);
  expect(namesAnyNode(certificate, undefined)).toBe(false);
});
