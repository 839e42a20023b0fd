// The story of a kube-apiserver that stores its objects in kvraft, over mutual TLS and as a restricted user. Its tests
// run in order, and share the server.
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

import { afterAll, beforeAll, expect, test } from "vitest";

import { readText } from "../../harness/documents.js";
import { byDepth } from "../../harness/runner/depth.js";
import { eventually, type Child, type Engine } from "./harness.js";
import { ApiServer, NAMESPACE } from "./kube-apiserver.js";
import { CertificateCluster } from "./secured.js";

interface ConfigMap {
  readonly metadata: { readonly name: string; readonly resourceVersion?: string };
  readonly data: { readonly n: string };
}

interface List {
  readonly metadata: { resourceVersion: string; continue?: string; remainingItemCount?: number };
  readonly items: readonly ConfigMap[];
}

const MAPS = `/api/v1/namespaces/${NAMESPACE}/configmaps`;
const NAMES = Array.from({ length: 25 }, (_, i) => `m${10 + i}`);
/** The name in the certificate that kubeadm issues. */
const USER = "kube-apiserver-etcd-client";
/** The prefixes that docs/use/etcd.md gives the API server's user. */
const PREFIXES = new RegExp(`user add ${USER} --read (\\S+) --write \\1`)
  .exec(readText("docs/use/etcd.md"))![1]
  .split(",");
const KILLS = byDepth(1, 3);
const UPDATE_PAUSE_MS = 400;

const configMap = (name: string, n: string | number, resourceVersion?: string): object => ({
  apiVersion: "v1",
  kind: "ConfigMap",
  metadata: { name, resourceVersion },
  data: { n: String(n) },
});

/** Returns the complete lines of a process's output. */
const linesOf = ({ stdout }: Child): string[] => stdout.split("\n").slice(0, -1);

const failsWith = (call: Promise<unknown>, reason: string): Promise<boolean> =>
  call.then(
    () => false,
    (error: Error) => error.message.includes(`(${reason})`),
  );

interface StoryOptions {
  readonly engine: Engine;
  readonly watchCache: boolean;
  /** Declares further tests that need an API server, which is expensive to start. */
  readonly addTests?: (api: ApiServer) => void;
}

export function kubernetesStory(options: StoryOptions): void {
  const api = new ApiServer();
  const flags = [`--watch-cache=${options.watchCache}`, "--event-ttl=2s", "--lease-reuse-duration-seconds=1"];
  let cluster: CertificateCluster;
  let oldVersion: string;

  beforeAll(async () => {
    // Only the watch cache depends on the version numbers of the nodes.
    cluster = await CertificateCluster.start({ engine: options.engine, isMixed: options.watchCache });
    const { ca, cert, key } = await cluster.addUserFiles(USER, PREFIXES);
    flags.push(`--etcd-cafile=${ca}`, `--etcd-certfile=${cert}`, `--etcd-keyfile=${key}`);
    // Compaction starts only in the last test. On a busy machine it would expire the pages and watches of the others.
    await api.start(cluster.urls, [...flags, "--etcd-compaction-interval=0"]);
  });
  afterAll(() => cluster?.stop());

  test("creates and gets objects", async () => {
    await api.kubectl(["create", "namespace", NAMESPACE]);
    const items = NAMES.map((name) => configMap(name, name));
    await api.kubectl(["create", "--validate=false", "-f", "-"], { apiVersion: "v1", kind: "List", items });
    expect(await api.kubectl(["get", "configmap", "m17", "-o", "jsonpath={.data.n}"])).toBe("m17");
  });

  test("lists in pages", async () => {
    const listed = await api.kubectl(["get", "configmaps", "--chunk-size=7", "-o", "name"]);
    expect(listed.trim().split("\n")).toEqual(NAMES.map((name) => `configmap/${name}`));
  });

  test("serves later pages at the revision of the first", async () => {
    const first = await api.raw<List>("get", `${MAPS}?limit=10`);
    oldVersion = first.metadata.resourceVersion;
    await api.raw("delete", `${MAPS}/m30`);
    const rest = await api.raw<List>("get", `${MAPS}?limit=100&continue=${first.metadata.continue}`);
    expect(first.metadata.remainingItemCount).toBe(15);
    expect([...first.items, ...rest.items].map(({ metadata }) => metadata.name)).toEqual(NAMES);
  });

  test("watches an object being added, modified and deleted", async () => {
    const only = "--field-selector=metadata.name=seen";
    const watch = api.spawnKubectl(["get", "configmaps", only, "--watch", "--output-watch-events", "--no-headers"]);
    await api.kubectl(["create", "configmap", "seen", "--from-literal=n=1"]);
    await watch.prints("ADDED");
    await api.kubectl(["patch", "configmap", "seen", "-p", '{"data":{"n":"2"}}']);
    await api.kubectl(["delete", "configmap", "seen"]);
    await watch.prints("DELETED");
    await watch.kill();
    expect(watch.stdout.match(/^\w+/gm)).toEqual(["ADDED", "MODIFIED", "DELETED"]);
  });

  test("refuses a stale update and a second create", async () => {
    const { resourceVersion } = (await api.raw<ConfigMap>("get", `${MAPS}/m11`)).metadata;
    await api.raw("replace", `${MAPS}/m11`, configMap("m11", "first", resourceVersion));
    const stale = api.raw("replace", `${MAPS}/m11`, configMap("m11", "second", resourceVersion));
    await expect(stale).rejects.toThrow("(Conflict)");
    await expect(api.raw("create", MAPS, configMap("m11", "third"))).rejects.toThrow("(AlreadyExists)");
  });

  test("stores and updates a secret of 1 MB", async () => {
    const blob = randomBytes(1_000_000).toString("base64");
    await api.raw("create", `/api/v1/namespaces/${NAMESPACE}/secrets`, { metadata: { name: "large" }, data: { blob } });
    await api.kubectl(["label", "secret", "large", "changed=yes"]);
    expect((await api.kubectl(["get", "secret", "large", "-o", "jsonpath={.data.blob}"])) === blob).toBe(true);
  });

  test("serves a custom resource", async () => {
    const version = { name: "v1", served: true, storage: true, schema: { openAPIV3Schema: { type: "object" } } };
    await api.raw("create", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
      metadata: { name: "things.example.com" },
      spec: { group: "example.com", scope: "Cluster", names: { plural: "things", kind: "Thing" }, versions: [version] },
    });
    const things = "/apis/example.com/v1/things";
    await eventually("the resource is served", () => api.raw("get", things));
    await api.raw("create", things, { apiVersion: "example.com/v1", kind: "Thing", metadata: { name: "one" } });
    expect((await api.raw<List>("get", things)).items.map(({ metadata }) => metadata.name)).toEqual(["one"]);
  });

  test("expires an event with its lease", async () => {
    const events = `/api/v1/namespaces/${NAMESPACE}/events`;
    // The create fails if the lease of two seconds expires before it.
    await eventually("an event is created", () =>
      api.raw("create", events, { metadata: { generateName: "brief-" }, involvedObject: { namespace: NAMESPACE } }),
    );
    await eventually("the event is gone", async () => (await api.raw<List>("get", events)).items.length === 0);
  });

  options.addTests?.(api);

  // Each update is conditional, so the counter takes each value once, whatever becomes of the calls that a kill breaks.
  test("loses no update while leaders are killed and nodes restart, and a watch shows each one once and in order", async () => {
    const { resourceVersion } = (await api.raw<ConfigMap>("create", MAPS, configMap("counter", 0))).metadata;
    const query = `watch=1&fieldSelector=metadata.name=counter&resourceVersion=${resourceVersion}`;
    const watch = api.spawnKubectl(["get", `--raw=${MAPS}?${query}`]);
    const staleReads: string[] = [];
    let acknowledged = 0;
    let isCounting = true;

    const increment = async (): Promise<void> => {
      const { data, metadata } = await api.raw<ConfigMap>("get", `${MAPS}/counter`);
      const n = Number(data.n);
      if (n < acknowledged) staleReads.push(`read ${n} after ${acknowledged} was acknowledged`);
      await api.raw("replace", `${MAPS}/counter`, configMap("counter", n + 1, metadata.resourceVersion));
      acknowledged = n + 1;
    };
    const count = async (): Promise<void> => {
      await increment().catch(() => {});
      await sleep(UPDATE_PAUSE_MS);
      if (isCounting) await count();
    };
    const advances = async (): Promise<void> => {
      const target = acknowledged + 2;
      await eventually(`the counter reaches ${target}`, () => acknowledged >= target);
    };

    const counting = count();
    try {
      await advances();
      await cluster.disturb(KILLS, advances);
      await advances();
    } finally {
      isCounting = false;
      await counting;
    }
    await watch.until("the watch shows the last update", () => linesOf(watch).length >= acknowledged);
    await watch.kill();
    const watched = linesOf(watch).map(
      (line) => (JSON.parse(line) as { object: Partial<ConfigMap> }).object.data?.n ?? line,
    );
    expect(staleReads).toEqual([]);
    expect(watched).toEqual(watched.map((_, i) => String(i + 1)));
    await api.ready();
  });

  test("compacts the store after a restart, and refuses a compacted revision as expired", async () => {
    const atOldVersion = `${MAPS}?resourceVersion=${oldVersion}&resourceVersionMatch=Exact`;
    expect((await api.raw<List>("get", atOldVersion)).items).toHaveLength(NAMES.length);
    await api.start(cluster.urls, [...flags, "--etcd-compaction-interval=2s"]);
    await eventually("the old revision has expired", () => failsWith(api.raw("get", atOldVersion), "Expired"));
  });

  test("deletes all objects", async () => {
    expect((await api.raw<List>("get", MAPS)).items).toHaveLength(NAMES.length);
    await api.kubectl(["delete", "configmaps", "--all", "--wait=false"]);
    expect(await api.kubectl(["get", "configmaps", "-o", "name"])).toBe("");
    await api.ready();
  });

  test("was denied no call", () => {
    expect(cluster.denials()).toEqual([]);
  });
}
