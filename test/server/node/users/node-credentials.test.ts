// @module-tag slow

import { mkdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import type { Clock } from "../../../../runtime/index.js";
import { resolveNode } from "../../../../server/config/config.js";
import { clientKeyring } from "../../../../server/config/credential-files.js";
import type { NodeConfig } from "../../../../server/index.js";
import { NodeCredentials } from "../../../../server/node/users/node-credentials.js";
import { configErrorOf, scratch, TestNodes } from "../../../harness/process/nodes.js";
import { PemFiles, recorder } from "../../../security/certificates/pem-files.js";
import { Authority, type Issued } from "../../../transport/certificates.js";

const SECRET = "a secret that is long enough";
const NODE = { nodes: [{ id: 1, host: "127.0.0.1", port: 7001 }], myid: 1 };
const authority = new Authority("nodes");
const other = new Authority("other");

/** A clock whose timers fire only on `poll`. */
function handClock() {
  const timers = new Set<() => void>();
  const clock = {
    setTimeout: (fire: () => void) => (timers.add(fire), fire),
    clearTimeout: (fire: () => void) => timers.delete(fire),
  } as unknown as Clock;
  const poll = (times = 4): void => {
    for (let i = 0; i < times; i++) for (const fire of [...timers]) if (timers.delete(fire)) fire();
  };
  return { clock, timers, poll };
}

function follow(settings: Partial<NodeConfig>) {
  const { clock, timers, poll } = handClock();
  const { logger, linesWith } = recorder();
  const credentials = new NodeCredentials(resolveNode({ ...NODE, ...settings }), settings, clock, logger);
  const close = credentials.keyring.onChange(() => {});
  poll();
  return { credentials, poll, timers, close, warnings: () => linesWith("warn ") };
}

describe("a node's certificate files", () => {
  const first = authority.issue("1");
  const renewed = authority.issue("1");
  const bundle = authority.certificate + other.certificate;
  const cutAt = (length: number): string => bundle.slice(0, authority.certificate.length + length);
  const chained = new Authority("issuer", { parent: authority }).issue("1");

  test.each<[what: string, parts: Partial<Issued>, problem: RegExp]>([
    ["an empty certificate", { cert: "" }, /tls.cert .* damaged or cut off in certificate 1/],
    ["half a certificate", { ...renewed, cert: renewed.cert.slice(0, 200) }, /tls.cert .* must hold certificates/],
    ["half a key", { ...renewed, key: renewed.key.slice(0, 100) }, /tls.key .* must hold the private key/],
    ["the key of another certificate", { key: renewed.key }, /must hold the private key/],
    ["a key of another type", { key: authority.issueFor({ isRsa: true }).key }, /must hold the private key/],
    ["an expired certificate", authority.issueFor({ names: ["1"], days: [-9, -1] }), /valid only from/],
    ["an expired authority", { ca: new Authority("nodes", { days: [-9, -1] }).certificate }, /tls.ca .* valid only/],
    ["a bundle cut in its second certificate", { ca: cutAt(200) }, /tls.ca .* cut off in certificate 2/],
    ["a bundle cut in the first line of that", { ca: cutAt(8) }, /cut off in certificate 2/],
    ["a bundle cut in the last line of that", { ca: bundle.slice(0, -9) }, /cut off in certificate 2/],
    [
      "a bundle with a damaged certificate",
      { ca: `${cutAt(28)}AAAA${bundle.slice(cutAt(32).length)}` },
      /certificate 2/,
    ],
    ["a chain cut in its second certificate", { ...chained, cert: chained.cert.slice(0, -99) }, /tls.cert/],
    ["a certificate before its authority", { ...other.issue("1"), ca: first.ca }, /keep both authorities/],
    ["the withdrawal of the node's own authority", { ca: other.certificate }, /keep both authorities/],
    ["the certificate of another node", authority.issue("2"), /does not name node 1/],
  ])("stay in use despite %s, with one warning", (_what, parts, problem) => {
    const files = new PemFiles(first);
    const { credentials, poll, warnings } = follow({ tls: files.setting });
    files.write(parts);
    poll();
    expect(() => credentials.reload()).toThrow(problem);
    poll();
    expect([credentials.keyring.tls, warnings()]).toEqual([first, [expect.stringMatching(problem)]]);
    files.write(renewed);
    poll();
    expect([credentials.keyring.tls, warnings().length]).toEqual([renewed, 1]);
  });

  test("may be written one after the other, or be missing for a moment", () => {
    const files = new PemFiles(first);
    const { credentials, poll, warnings, close, timers } = follow({ tls: files.setting });
    rmSync(files.setting.certFile);
    poll(1);
    files.write({ cert: renewed.cert });
    poll(1);
    files.write({ key: renewed.key });
    poll(2);
    expect([credentials.keyring.tls, warnings()]).toEqual([renewed, []]);
    close();
    expect(timers.size).toBe(0);
  });

  test("are taken up when their certificate becomes valid", () => {
    const files = new PemFiles(first);
    const { credentials, poll, warnings } = follow({ tls: files.setting });
    const early = authority.issueFor({ names: ["1"], days: [1, 9] });
    files.write(early);
    poll();
    expect(credentials.keyring.tls).toEqual(first);
    vi.setSystemTime(Date.now() + 2 * 86_400_000);
    onTestFinished(() => void vi.useRealTimers());
    poll();
    expect([credentials.keyring.tls, warnings().length]).toEqual([early, 1]);
  });

  test("are followed through the symbolic link of a Kubernetes volume", () => {
    const volume = scratch();
    const publish = (version: string, issued: Issued): void => {
      mkdirSync(join(volume, version));
      for (const [part, text] of Object.entries(issued)) writeFileSync(join(volume, version, part), text);
      rmSync(join(volume, "..data"), { force: true, recursive: true });
      // On Windows, only a junction needs no privilege.
      symlinkSync(join(volume, version), join(volume, "..data"), "junction");
    };
    publish("1", first);
    const at = (part: string): string => join(volume, "..data", part);
    const { credentials, poll } = follow({ tls: { caFile: at("ca"), certFile: at("cert"), keyFile: at("key") } });
    publish("2", renewed);
    poll();
    expect(credentials.keyring.tls).toEqual(renewed);
  });

  test("do not bring a changed secret with them, which waits for a reload", () => {
    const files = new PemFiles(first);
    const secretFile = join(scratch(), "secret");
    writeFileSync(secretFile, SECRET);
    const { credentials, poll } = follow({ tls: files.setting, secretFile });
    writeFileSync(secretFile, `${SECRET}!`);
    files.write(renewed);
    poll();
    expect([credentials.keyring.tls, credentials.keyring.secret]).toEqual([renewed, SECRET]);
    credentials.reload();
    expect(credentials.keyring.secret).toBe(`${SECRET}!`);
  });

  test("give their authorities to an etcd port that has only its own certificate", () => {
    const files = new PemFiles(first);
    const { cert, key } = other.issue("etcd");
    const { credentials, poll } = follow({ tls: files.setting, etcdPort: 0, etcdTls: { cert, key } });
    files.write({ ca: bundle });
    poll();
    expect(credentials.etcdKeyring.tls).toMatchObject({ ca: bundle, cert });
  });

  test("never take in the authority of the other port", () => {
    const tls = new PemFiles(first);
    const etcdTls = new PemFiles(other.issue("etcd"));
    const { poll, warnings } = follow({ tls: tls.setting, etcdPort: 0, etcdTls: etcdTls.setting });
    for (const files of [tls, etcdTls]) files.write({ ca: bundle });
    poll();
    expect(warnings()).toEqual(Array(2).fill(expect.stringContaining("shares an authority")));
  });

  test("that are unusable at the start cause a warning, because there are no older ones", () => {
    const { warnings } = follow({ tls: { ...first, ca: cutAt(200) } });
    expect(warnings()).toEqual([expect.stringContaining("cut off in certificate 2")]);
  });

  test("cannot change what counts as a node, or turn a port's TLS on", () => {
    const { credentials } = follow({ tls: first, etcdPort: 0 });
    expect(() => credentials.reload({ tls: { ...first, nodeName: "{id}" } })).toThrow("restart it");
    expect(() => credentials.reload({ tls: renewed, etcdTls: other.issue("etcd") })).toThrow("restart it");
    expect(credentials.keyring.tls).toEqual(first);
  });
});

test("a client reads renewed files before it connects, and keeps the old ones if they are damaged", () => {
  const first = authority.issue("app");
  const renewed = other.issue("app");
  const files = new PemFiles(first);
  const { logger, linesWith } = recorder();
  const keyring = clientKeyring({ tls: first }, { tls: files.setting }, handClock().clock, logger);
  const dial = () => (keyring.credentials(), keyring.tls);
  files.write({ ca: first.ca + renewed.ca.slice(0, 99) });
  expect([dial(), dial(), linesWith("warn ").length]).toEqual([first, first, 1]);
  files.write(renewed);
  expect(dial()).toEqual(renewed);
});

describe("the settings of TLS", () => {
  const tls = authority.issue("1");
  const { cert, key } = other.issue("etcd");
  const middle = new Authority("etcd", { parent: authority });
  const below = middle.certificate;
  const farBelow = { ca: new Authority("issuer", { parent: middle }).certificate, cert: cert + below, key };

  test.each<[what: string, settings: Partial<NodeConfig>, field: string]>([
    ["etcdTls without a port", { etcdPort: undefined, etcdTls: tls }, "etcdPort"],
    ["passwords without a port", { etcdPort: undefined, secret: SECRET, etcdAllowPassword: true }, "etcdPort"],
    ["passwords without a secret", { tls, etcdAllowPassword: true }, "etcdAllowPassword"],
    ["neither an authority nor passwords", { secret: SECRET, etcdTls: { cert, key } }, "etcdTls.caFile"],
    ["no certificate", { etcdTls: { ca: tls.ca } }, "etcdTls.certFile"],
    ["a wrong key", { etcdTls: { ...tls, key } }, "etcdTls.key"],
    ["the nodes' authority as the etcd port's own", { tls, etcdTls: { ca: tls.ca, cert, key } }, "etcdTls.ca"],
    ["an authority below the nodes'", { tls, etcdTls: { ca: below, cert, key } }, "etcdTls.ca"],
    ["an authority two levels below the nodes'", { tls, etcdTls: farBelow }, "etcdTls.ca"],
    ["a wildcard as the nodes' name", { tls: { ...tls, nodeName: "*.example.com" } }, "tls.nodeName"],
    ["a misspelt {id}", { tls: { ...tls, nodeName: "kv-{ID}" } }, "tls.nodeName"],
  ])("refuse %s", (_what, settings, field) => {
    expect(configErrorOf(() => resolveNode({ ...NODE, etcdPort: 0, ...settings })).field).toBe(field);
  });

  test("let both ports share an authority if the nodes have a name of their own", () => {
    const settings = { etcdPort: 0, tls: { ...tls, nodeName: "kv-{id}" }, etcdTls: { ca: tls.ca, cert, key } };
    expect(resolveNode({ ...NODE, ...settings }).etcdTls?.hasOwnAuthority).toBe(true);
  });
});

test("a metric gives the days left of every certificate and authority in use", async () => {
  const root = new Authority("root", { days: [-1, 400] });
  const tls = new Authority("issuer", { parent: root, days: [-1, 200] }).issueFor({ names: ["1"], days: [-1, 30] });
  const clients = new Authority("etcd-ca", { days: [-1, 100] });
  const issue = (days: number) => clients.issueFor({ commonName: 'a "b"', organization: "c", days: [-1, days] });
  const etcdTls = { ...issue(10), ca: clients.certificate + new Authority("etcd-ca", { days: [-9, -2] }).certificate };
  const node = (await TestNodes.start(1, { tls, etcdPort: 0, etcdTls, measure: true })).node(1);
  const samples = async (): Promise<string[]> =>
    Array.from(
      (await node.metrics()).matchAll(
        /^kvraft_certificate_days_left{setting="(.*?)",subject="(.*)",fingerprint="\w{16}"} (.*)/gm,
      ),
      ([, setting, subject, days]) => `${setting} ${subject} ${Math.round(Number(days))}`,
    );
  const ofNodes = ["tls.cert  30", "tls.cert CN=issuer 200", "tls.ca CN=root 400"];
  const own = String.raw`etcdTls.cert O=c, CN=a \\\"b\\\"`;
  expect(await samples()).toEqual([...ofNodes, `${own} 10`, "etcdTls.ca CN=etcd-ca 100", "etcdTls.ca CN=etcd-ca -2"]);
  node.reload({ tls, etcdTls: issue(90) });
  expect(await samples()).toEqual([...ofNodes, `${own} 90`, "etcdTls.ca CN=etcd-ca 100"]);
});

test.each<[days: [number, number], warnings: RegExp[]]>([
  [[-360, 5], [/^the certificate ".*" in tls.cert expires on \d{4}-/]],
  [[-360, -1], [/has expired on/]],
  [[-360, 20], []],
  [[-1, 1], []],
])("a certificate that is valid on the days %j gets the warnings %s", (days, warnings) => {
  const { credentials } = follow({ tls: authority.issueFor({ names: ["1"], days }) });
  expect(credentials.expiryWarnings()).toEqual(warnings.map((warning) => expect.stringMatching(warning)));
});
