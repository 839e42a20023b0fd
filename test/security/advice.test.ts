// @module-tag slow

// Follows what the errors and docs/operate/security.md say about users, rights and TLS.

import { execFileSync } from "node:child_process";
import { readFileSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runInThisContext } from "node:vm";

import { beforeEach, expect, test } from "vitest";

import { deleteRangeOnCommit, incrementOnCommit, type Clerk, type Job } from "../../kvraft/index.js";
import { connect } from "../../server/index.js";
import { readText } from "../harness/documents.js";
import { needs } from "../harness/platform.js";
import { argumentsOf, kvraft } from "../harness/process/command-line.js";
import { scratch, TestNodes } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";
import { CALL_SAMPLES, onKey, sampleArguments, type CallSample } from "../harness/samples.js";
import { client, SECRET } from "./secured-cluster.js";

const PAGE = readText("docs/operate/security.md");
const blocksIn = (language: string): string[] =>
  Array.from(PAGE.matchAll(new RegExp(`^\`\`\`${language}\n([^]*?)^\`\`\`$`, "gm")), ([, code]) => code);
const [addUser, grantFlags, restrictDefault, makeCertificates, certifyUser] = blocksIn("bash");

beforeEach(() => needs("shell"));

/** Starts a cluster, and adds the manual's user. */
async function startScene(count = 1) {
  const folder = scratch();
  const nodes = await TestNodes.start(count, { secret: SECRET });
  const inFolder = (text: string): string =>
    text.replace(/[\w/]+\.(secret|json|pem|key)\b/g, (file) => join(folder, file));
  writeFileSync(inFolder("nodes.secret"), SECRET, { mode: 0o600 });
  writeFileSync(inFolder("node1.json"), JSON.stringify({ nodes: nodes.addresses, secretFile: "nodes.secret" }));
  /** Runs a command as an operator. A real shell splits it into words. */
  const type = (line: string) =>
    kvraft([...argumentsOf(inFolder(line), folder), "--timeout", "60s"], { KVRAFT_CONFIG: inFolder("node1.json") });
  const added = await type(addUser);
  expect(added).toMatchObject({ code: 0 });
  const saved = (): string => readFileSync(inFolder("web.secret"), "utf8");
  const web = async () => (await client(nodes, SECRET).users.list()).find(({ name }) => name === "web");
  return { folder, nodes, inFolder, type, added, saved, web, kv: client(nodes, saved()).clerk };
}

const messageOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "",
    (error: Error) => error.message,
  );

const commandIn = (denial: string): string => /an operator can allow it: (.*) \[NOT_PERMITTED\]/.exec(denial)[1];

test("a user's secret is saved privately, and only a new secret replaces it", async () => {
  const { nodes, inFolder, type, added, saved } = await startScene();
  const first = saved();
  expect(added.out + added.err).not.toContain(first);
  expect(statSync(inFolder("web.secret")).mode & 0o777).toBe(0o600);
  expect(await type(addUser.replace("--read ", "--read flags/,"))).toMatchObject({ code: 0, err: "" });
  expect(saved()).toBe(first);
  await type("kvraft user add web --new-secret --save-secret web.secret");
  expect(saved()).not.toBe(first);
  await client(nodes, saved()).clerk.put("app/a", "1");
});

test("a wrong file loses no secret", async () => {
  const { nodes, inFolder, type, web } = await startScene();
  const renew = (file: string) => type(`kvraft user add web --new-secret --save-secret ${file}`);
  const before = await web();
  for (const file of ["nodes.secret", "missing/web.secret"]) {
    expect(await renew(file)).toMatchObject({ code: 2, err: expect.stringContaining("name another file") });
  }
  expect(await web()).toEqual(before);

  // A dangling link fails only when it is written, as a full disk does.
  symlinkSync(inFolder("missing/web.secret"), inFolder("link.secret"));
  const { code, out } = await renew("link.secret");
  expect(code).toBe(6);
  await client(nodes, out.trim()).clerk.put("app/a", "1");
});

test("the secret of another cluster's user of the same name is not overwritten", async () => {
  const { inFolder, type } = await startScene();
  const other = await startScene();
  writeFileSync(inFolder("other.secret"), other.saved());
  const add = () => type("kvraft user add web --all --new-secret --save-secret other.secret");
  expect(await add()).toMatchObject({ code: 2, err: expect.stringContaining("name another file") });
  await type("kvraft user remove web");
  expect(await add()).toMatchObject({ code: 2 });
  expect(readFileSync(inFolder("other.secret"), "utf8")).toBe(other.saved());
});

test("the commands that a list of users suggests lead to the listed cluster", async () => {
  const { inFolder, type } = await startScene();
  const { err } = await type("kvraft user list --config node1.json");
  expect(err).toContain(`"kvraft user remove default --config ${inFolder("node1.json")}"`);
  expect(err).toContain(`--write PREFIXES --config ${inFolder("node1.json")}"`);
});

test("one right can cover all keys, and --all says when it overrides prefixes", async () => {
  const { type, web } = await startScene();
  expect((await type("kvraft user add web --all --write ''")).err).toContain("--write is ignored");
  expect(await web()).toMatchObject({ read: [""], write: [""] });
  await type("kvraft user add web --write-all --read app/");
  expect(await web()).toMatchObject({ read: ["app/"], write: [""] });
  await type("kvraft user remove web");
  await type("kvraft user add web --read-all");
  expect(await web()).toMatchObject({ read: [""], write: [] });
});

test("a change shows the rights that it removes, and --grant removes none", async () => {
  const { type, web } = await startScene();
  expect(await type(grantFlags)).toMatchObject({ code: 0, err: "" });
  expect(await web()).toMatchObject({ read: ["app/", "config/", "flags/"], write: ["app/"] });
  expect((await type("kvraft user add web --read app --role operator")).err).toBe(
    "kvraft: warning: user web has lost the right to read config/, flags/; it now reads app\n",
  );
  expect((await type("kvraft user add web --role client")).err).toContain("has lost the operator role");
  expect((await type("kvraft user add wbe --grant --read a")).err).toContain("there is no user wbe");
});

test("each change prints the resulting rights, and the manual's command restricts the user default", async () => {
  const { type, added } = await startScene();
  expect(added.out).toContain("user web reads app/, config/; it writes app/\n");
  const printed = await type("kvraft user add api --read api/");
  expect(printed.err).toContain("user api reads api/; it writes nothing\n");
  expect(printed.out).toMatch(/^\S+\n$/);
  const granted = await type("kvraft user add api --grant --read app/ --json");
  expect(JSON.parse(granted.out)).toMatchObject({ read: ["api/", "app/"], write: [] });

  const half = await type("kvraft user add default --read public/");
  expect(half).toMatchObject({ code: 2, err: expect.stringContaining("could still write every key") });
  expect((await type("kvraft user add default --read public/ --write-all")).err).toContain("read or write every key");
  expect(await type("kvraft user add default --grant --read news/")).toMatchObject({ code: 0 });
  expect((await type(restrictDefault)).out).toContain("user default reads public/; it writes nothing\n");
  expect(await type("kvraft user list")).toMatchObject({ out: expect.stringMatching(/public\/ +nothing/), err: "" });
});

test("the command in a denial adds what the call needs, and nothing else", async () => {
  const { type, web, kv } = await startScene();
  const odd = `it's $(echo a) "key"; *`;
  const calls = [
    () => kv.put(odd, "1"),
    () => kv.list("flags/"),
    () => kv.increment("-n"),
    async () => (await kv.lock("app/x")).release(),
  ];
  for (const call of calls) {
    const [, command] = (await messageOf(call())).split("an operator can allow it: ");
    expect(await type(command)).toMatchObject({ code: 0, err: "" });
    await call();
  }
  expect(await web()).toMatchObject({
    role: "client",
    read: ["app/", "config/", "flags/", "-n", "locks/app/x/"],
    write: ["app/", odd, "-n", "locks/app/x/"],
  });
  for (const key of ["a,b", "a\nb", "a".repeat(2000)]) {
    expect(await messageOf(kv.put(key, ""))).toMatch(/--grant --write PREFIX$/);
  }
  expect(await messageOf(kv.list(""))).toMatch(/stay within the user's prefixes$/);
});

test("the command in a denial leads an operator to the cluster that the denied user has named", async () => {
  const { folder, nodes, inFolder, saved, type } = await startScene();
  const config = join(folder, "web's $own file");
  writeFileSync(config, JSON.stringify({ nodes: nodes.addresses, secretFile: "web.secret" }));
  const address = `127.0.0.1:${nodes.addresses[0].port}`;
  const cases = [
    ["plain", "--nodes", address, "--secret-file", inFolder("web.secret")],
    [`it's; "kvraft status"`, "--config", config],
  ];
  for (const typed of cases) {
    const put = () => kvraft(["put", "--timeout", "60s", ...typed, "1"]);
    const { err } = await put();
    expect(err).not.toContain(saved().trim());
    const command = commandIn(err);
    expect(await type(command)).toMatchObject({ code: 0, err: "" });
    const asOperator = { KVRAFT_SECRET_FILE: inFolder("nodes.secret") };
    expect(await kvraft([...argumentsOf(command), "--timeout", "60s"], asOperator)).toMatchObject({ code: 0, err: "" });
    expect(await put()).toMatchObject({ code: 0 });
  }
});

test("keys, prefixes and file names that look like advice are printed unchanged", async () => {
  const { folder, inFolder, nodes, web } = await startScene();
  const address = `127.0.0.1:${nodes.addresses[0].port}`;
  const run = (user: string, ...words: string[]) =>
    kvraft([...words, "--nodes", address, "--secret-file", inFolder(`${user}.secret`), "--timeout", "60s"]);
  const odd = ["see `kvraft status`", "x; an operator can allow it: kvraft user add y", 'a" see "kvraft status"'];
  for (const key of odd) {
    const { err } = await run("web", "put", key, "1");
    const hint = "a grant is a prefix, so shorten it to cover similar keys";
    expect(err).toContain(
      `write ${JSON.stringify(key)}; ${hint}; an operator can allow it: kvraft user add --nodes ${address}`,
    );
    await run("nodes", "user", "add", "web", "--write", key);
    expect(await web()).toMatchObject({ write: [key] });
    expect((await run("nodes", "user", "list")).out).toContain(JSON.stringify(key));
    expect((await run("nodes", "user", "add", "web", "--write", "z")).err).toContain(`write ${JSON.stringify(key)};`);
  }
  const file = join(folder, odd[0]);
  expect((await run("nodes", "user", "add", "api", "--all", "--save-secret", file)).out).toContain(`in ${file}\n`);
  expect((await run("nodes", "user", "add", odd[0], "--grant")).err).toContain(`no user ${odd[0]};`);
});

test("one command lets a user take a lock, and an observer gets no right to write", async () => {
  const { type, web } = await startScene();
  await type("kvraft user add reader --read app/ --save-secret reader.secret");
  for (const user of ["web", "reader"]) {
    const lock = () => type(`kvraft lock x --secret-file ${user}.secret true`);
    expect(await type(commandIn((await lock()).err))).toMatchObject({ code: 0 });
    expect(await lock()).toMatchObject({ code: 0 });
  }
  const { err } = await type("kvraft lock y --secret-file web.secret");
  expect(err).not.toContain("write");
  await type(commandIn(err));
  expect(await web()).toMatchObject({
    read: ["app/", "config/", "locks/x/", "locks/y/"],
    write: ["app/", "locks/x/"],
  });
});

test("an operator can run the command on users that status suggests to a client", async () => {
  const { type } = await startScene();
  const { out } = await type("kvraft status --secret-file web.secret");
  const [command] = /kvraft user remove default[^"]*/.exec(out);
  expect(command).not.toContain("web.secret");
  expect(await type(command)).toMatchObject({ code: 0 });
});

test("an operator's own credentials stay in the commands on users that it is advised", async () => {
  const { inFolder, nodes, type } = await startScene();
  await type("kvraft user add ops --role operator --read app/ --save-secret ops.secret");
  const paste = (command: string) => kvraft([...argumentsOf(command), "--timeout", "60s"]);
  const ops = `--nodes 127.0.0.1:${nodes.addresses[0].port} --secret-file ${inFolder("ops.secret")}`;
  expect(await paste(commandIn((await paste(`kvraft put a 1 ${ops}`)).err))).toMatchObject({ code: 0 });
  expect(await paste(`kvraft put a 1 ${ops}`)).toMatchObject({ code: 0 });
  const { out } = await paste(`kvraft status --config ${inFolder("node1.json")}`);
  expect(await paste(/kvraft user remove default[^"]*/.exec(out)[0])).toMatchObject({ code: 0 });
});

const adviceIn = (denial: string): string => denial.split("an operator can allow it: ")[1];
const first = async (items: AsyncIterable<unknown>): Promise<void> => {
  for await (const _ of items) return;
};

/** A call, and the prefixes that it needs to read and to write. */
type Need = [call: (kv: Clerk) => Promise<unknown>, read: string, write: string];

function needOf(name: string, sample: CallSample): Need {
  const prefixFor = (right: "read" | "write"): string => (sample.needs.includes(right) ? "k" : "");
  return [(kv) => kv[name](...sampleArguments(sample, onKey("k"))), prefixFor("read"), prefixFor("write")];
}

const SAMPLES = Object.entries(CALL_SAMPLES).filter(([name]) => name !== "close");

/** Each method of the Clerk makes its sample call on the key "k", unless it has a call of its own here. */
const NEEDS: Record<string, Need> = {
  ...Object.fromEntries(SAMPLES.map(([name, sample]) => [name, needOf(name, sample)])),
  list: [(kv) => kv.list("k", { withTtl: true }), "k", ""],
  scan: [(kv) => first(kv.scan("k")), "k", ""],
  put: [(kv) => kv.put("k", "1", { ttlMs: 600_000 }), "", "k"],
  increment: [(kv) => kv.increment("k", 1, { ttlMs: 600_000 }), "k", "k"],
  incrementOnCommit: [(kv) => kv.transaction((tx) => incrementOnCommit(tx, "k", 1, { ttlMs: 600_000 })), "k", "k"],
  deleteRange: [(kv) => kv.deleteRange("l"), "", "l"],
  deleteRangeOnCommit: [(kv) => kv.transaction((tx) => deleteRangeOnCommit(tx, "l")), "", "l"],
  transaction: [(kv) => kv.transaction((tx) => ["b", "ab", "a"].forEach((key) => tx.put(key, ""))), "", "a,b"],
  compare: [(kv) => kv.compare([["a", "version", "=", 0]], [["put", "a/b", ""]], [["get", "c"]]), "a,c", "a/b"],
  lease: [async (kv) => (await kv.lease()).release(), "", "PREFIX"],
  tryLock: [async (kv) => (await kv.tryLock("x")).release(), "locks/x/", "locks/x/"],
  lock: [async (kv) => (await kv.lock("x")).release(), "locks/x/", "locks/x/"],
  semaphore: [async (kv) => (await kv.semaphore("x", 2)).release(), "locks/x/", "locks/x/"],
  elect: [async (kv) => (await kv.elect("x")).release(), "locks/x/", "locks/x/"],
  withLock: [(kv) => kv.withLock("x", () => {}), "locks/x/", "locks/x/"],
  watch: [(kv) => first(kv.watch("k", { from: 1 })), "k", ""],
  follow: [(kv) => first(kv.follow("k")), "k", ""],
  observe: [(kv) => first(kv.observe("x")), "locks/x/", ""],
  every: [
    async (kv) => {
      let job: Job | undefined;
      await new Promise((resolve, onError) => (job = kv.every("report", 50, resolve, { onError }))).finally(() =>
        job.close(),
      );
    },
    "every/report/",
    "every/report/",
  ],
};

test("one command allows each call of the Clerk, and grants only what the call needs", async () => {
  const { type, web, kv } = await startScene();
  for (const [name, [call, read, write]] of Object.entries(NEEDS)) {
    await type("kvraft user add web --read= --write=");
    const denial = await messageOf(call(kv));
    expect(denial, name).toContain("an operator can allow it");
    expect(await type(adviceIn(denial)), name).toMatchObject({ code: 0 });
    expect.soft(await messageOf(call(kv)), name).toBe("");
    const user = await web();
    expect.soft([user.read.join(), user.write.join()], name).toEqual([read, write]);
  }
});

test("the command in a denial grants no prefix that the call has not used", async () => {
  const { type, web, kv } = await startScene();
  await type(adviceIn(await messageOf(kv.compare([["app", "version", "=", 0]], [["put", "app/a", ""]]))));
  expect(await web()).toMatchObject({ read: ["app/", "config/", "app"], write: ["app/"] });

  // The flag splits at commas, and drops the blanks after them.
  const put = (keys: string[]) => messageOf(kv.transaction((tx) => keys.forEach((key) => tx.put(key, ""))));
  await type(adviceIn(await put([" a", " b", "c,d", "e"])));
  expect(await web()).toMatchObject({ write: ["app/", " a", "e"] });
  expect((await put(Array.from({ length: 1000 }, (_, i) => `${i}.`))).length).toBeLessThan(300);
  expect(await messageOf(kv.get("every/report/.last"))).not.toContain("write");
});

test("removing a name that no user can have says so", async () => {
  const { type } = await startScene();
  const { err } = await type("kvraft user remove 'web '");
  expect(err).toBe('kvraft: no user can have the name "web " [INVALID_ARGUMENT]\n');
});

test("a key that looks like a flag is granted as a key", async () => {
  const { type, kv } = await startScene();
  for (const key of ["-V", "--version", "--help", "--all", "--"]) {
    await type(adviceIn(await messageOf(kv.put(key, ""))));
    expect(await messageOf(kv.put(key, ""))).toBe("");
  }
});

test("the command in a job's denial lets it run", async () => {
  const { type, web, kv } = await startScene();
  const denial = async (): Promise<string | null> => {
    let outcome: string | null | undefined;
    const onError = (error: unknown) => (outcome = (error as Error).message);
    await using _job = kv.every("report", 50, () => void (outcome = null), { onError });
    await expect.poll(() => outcome, { timeout: 60_000 }).toBeDefined();
    return outcome ?? null;
  };
  expect(await type(adviceIn(await denial()))).toMatchObject({ code: 0 });
  expect(await denial()).toBeNull();
  expect(await web()).toMatchObject({ read: ["app/", "config/", "every/report/"], write: ["app/", "every/report/"] });
});

test("a running cluster gets TLS, and the manual's program connects to it", async () => {
  const { folder, nodes, inFolder, saved, kv } = await startScene(3);
  const issue = makeCertificates.slice(makeCertificates.indexOf("\n"));
  const others = [...[2, 3].map((id) => issue.replace(/(?<=node|CN=|DNS:)1/g, String(id))), certifyUser];
  execFileSync("sh", ["-ec", makeCertificates + others.join("")], { cwd: folder, stdio: "pipe" });
  const settingsOf = (name: string) => JSON.parse(inFolder(blocksIn("json")[0].replaceAll("node1", name)));
  const restart = async (id: number): Promise<void> => {
    await nodes.stop(id);
    await nodes.start(id, settingsOf(`node${id}`));
  };
  const address = nodes.addresses.map(({ host, port }) => `${host}:${port}`).join();
  const connectHere = (_: string, options: object) => connect(address, { ...options, runtime: stallFreeRuntime() });

  await restart(1);
  await kv.put("app/before", "kept");
  await restart(2);
  await expect(kv.get("app/before", { timeoutMs: 300 })).rejects.toMatchObject({ code: "TIMEOUT" });
  const program = inFolder(blocksIn("js")[0]).replace(/^import .*/, "");
  await runInThisContext(`async (connect) => {${program}}`)(connectHere);
  await restart(3);
  await nodes.caughtUp(3);

  await using refused = connectHere("", settingsOf("web"));
  await expect(refused.clerk.get("app/before")).rejects.toThrow("give a program its user's secret");
  await using served = connectHere("", { ...settingsOf("web"), secret: saved() });
  expect((await served.clerk.list("app/")).entries.map(({ value }) => value)).toEqual(["kept", "hello"]);

  // An operator adds only its own credentials to the command in a denial.
  writeFileSync(
    inFolder("web.json"),
    JSON.stringify({ ...settingsOf("web"), nodes: address, secretFile: "web.secret" }),
  );
  const put = () => kvraft(["put", "a", "1", "--config", inFolder("web.json"), "--timeout", "60s"]);
  const own = inFolder("--secret-file nodes.secret --tls-cert-file node1.pem --tls-key-file node1.key --timeout 60s");
  expect(await kvraft(argumentsOf(`${commandIn((await put()).err)} ${own}`))).toMatchObject({ code: 0, err: "" });
  expect(await put()).toMatchObject({ code: 0 });
});
