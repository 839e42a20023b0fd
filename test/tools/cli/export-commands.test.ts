// `kvraft export` and `import`.
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { expect, test } from "vitest";

import { spyOnBody } from "../../harness/clerk-spy.js";
import { keyFromBytes } from "../../../kvraft/index.js";
import { resumingScan } from "../../../kvraft/internal.js";
import { recordsOf } from "../../../tools/cli/export/records.js";
import { kvraft } from "../../harness/process/command-line.js";
import { EtcdNodes } from "../../harness/process/etcd-nodes.js";
import { scratch, TestNodes } from "../../harness/process/nodes.js";
import { shardedStory } from "../../harness/sim/sharded-nodes.js";

async function startStore(settings = {}) {
  const nodes = await TestNodes.start(1, { enableDataPersistence: false, ...settings });
  const address = `127.0.0.1:${nodes.addresses[0]!.port}`;
  const run = (args: string[], input = "") =>
    kvraft(args, { KVRAFT_NODES: address }, { input: Buffer.from(input), isTerminal: false });
  return { address, run, clerk: nodes.node(1).clerk };
}

test("a plain store becomes a sharded one, and a repeated import writes nothing", { tags: "slow" }, async () => {
  const [from, to] = await Promise.all([startStore(), startStore()]);
  await to.run(["shards", "init", "--count", "4"]);
  await to.run(["shards", "join", "home", to.address]);
  const values = new Map<string, string | Uint8Array>([
    ["", "the empty key"],
    ["a/bytes", Uint8Array.of(0, 255)],
    ["a/text", "é\n\u009b\u2028"],
    [keyFromBytes(Uint8Array.of(0x62, 0xff)), ""],
  ]);
  for (const [key, value] of values) await from.clerk.put(key, value);
  await from.clerk.put("c/ttl", "1", { ttlMs: 600_000 });
  await from.clerk.put("d/leased", "1", { lease: await from.clerk.lease({ ttlMs: 600_000 }) });
  await from.clerk.lock("door");

  const file = join(scratch(), "keys.jsonl");
  expect(JSON.parse((await from.run(["export", file, "--json"])).out)).toMatchObject({
    keys: 5,
    lockKeys: 1,
    leasedKeys: 1,
  });
  expect(readFileSync(file, "utf8")).toContain('{"keyBase64":"Yv8=","value":""}');
  expect((await from.run(["export", "--leased", "--prefix", "d/"])).out).toMatch(/"d\/leased".*"expiresAt"/);
  expect(await to.run(["import", file])).toEqual({ code: 0, out: "imported 5 keys\n", err: "" });
  const entries = () => Promise.all([...values.keys(), "c/ttl"].map((key) => to.clerk.entry(key)));
  const first = await entries();
  expect(first.map((entry) => entry!.value)).toEqual([...values.values(), "1"]);
  expect(first.at(-1)!.ttlMs).toSatisfy((ms: number) => ms > 500_000 && ms <= 600_001);

  const again = await to.run(["import", "--overwrite"], readFileSync(file, "utf8"));
  expect(again.out).toBe("imported 0 keys; 5 already there\n");
  expect((await entries()).map((entry) => entry!.modified)).toEqual(first.map((entry) => entry!.modified));
  await to.clerk.put("a/text", "newer");
  expect(await to.run(["import", file])).toMatchObject({ code: 1, out: expect.stringContaining("(first: line 4)") });
  expect(await to.clerk.get("a/text")).toBe("newer");
  expect(await to.run(["import", file, "--overwrite"])).toMatchObject({ code: 0 });
  expect(await to.clerk.get("a/text")).toBe(values.get("a/text"));
});

test("the output of list --json is imported, without locks and the keys of leases", async () => {
  const [from, to] = await Promise.all([startStore(), startStore()]);
  const copy = async (...flags: string[]) => to.run(["import"], (await from.run(["list", "--json", ...flags])).out);
  expect(await copy()).toMatchObject({ code: 0, out: "imported 0 keys\n" });
  const key = keyFromBytes(Uint8Array.of(0x62, 0xff));
  await from.clerk.put(key, Uint8Array.of(0, 255));
  await from.clerk.lock("door");
  expect(await copy("--keys-only")).toMatchObject({ code: 2, err: expect.stringContaining("without --keys-only") });
  expect((await copy()).out).toBe("imported 1 key; skipped 1 key of locks and leases\n");
  expect(await to.clerk.entry(key)).toMatchObject({ value: Uint8Array.of(0, 255) });

  await from.clerk.put("ttl", "1", { ttlMs: 600_000 });
  await from.clerk.put("leased", "1", { lease: await from.clerk.lease() });
  expect((await copy()).out).toBe("imported 1 key; 1 already there; skipped 2 keys of locks and leases\n");
  expect((await to.clerk.entry("ttl"))!.ttlMs).toBeGreaterThan(500_000);
  const overdue = JSON.stringify({ entries: [{ key: "late", value: "", ttlMs: 5000, remainingMs: 0 }] });
  expect((await to.run(["import"], overdue)).out).toBe("imported 0 keys; 1 expired\n");
});

test("the last line of a key wins with --overwrite, also in a repeated import", async () => {
  const { run, clerk } = await startStore();
  const input = ["1", "2", "3"].map((value) => JSON.stringify({ key: "a", value })).join("\n");
  for (const attempt of ["first", "repeated"]) {
    await run(["import", "--overwrite"], input);
    expect(await clerk.get("a"), attempt).toBe("3");
  }
});

test("a bad file writes nothing, an expired key is skipped, and a refusal names its line", async () => {
  const { run, clerk } = await startStore({ maxKeys: 1 });
  const lines = [
    '{"key":"old","value":"","expiresAt":"2001-01-01T00:00:00Z"}',
    '{"key":"a","value":""}',
    '{"key":"b","value":""}',
  ];
  const file = join(scratch(), "keys.jsonl");
  writeFileSync(file, `${lines.join("\n").concat("\n").repeat(1000)}{`);
  expect(await run(["import", file])).toMatchObject({
    code: 2,
    err: expect.stringMatching(/line 3001: .*No key was imported/),
  });
  expect(await run(["import"], lines.join("\n"))).toMatchObject({
    code: 4,
    err: expect.stringMatching(/line 3: import: .*after 1 key/),
  });
  expect((await clerk.list("")).entries).toMatchObject([{ key: "a" }]);
});

test.each([
  ["bad JSON", "{}{", "not JSON"],
  ["nothing", "", "the input is empty"],
  ["a bad second line", '{"key":"a","value":""}\n{}', "line 2"],
])("an import of %s creates no directory", async (_, text, why) => {
  const file = join(scratch(), "keys.jsonl");
  const dataDir = join(scratch(), "new");
  writeFileSync(file, text);
  for (const [source, expected] of [
    [file, why],
    ["-", why],
    [`${file}.missing`, "ENOENT"],
  ]) {
    const result = await kvraft(["import", source, "--data-dir", dataDir], {}, { input: Buffer.from(text) });
    expect(result).toMatchObject({ code: 2, err: expect.stringMatching(`${expected}.*No key was imported`) });
    expect(existsSync(dataDir)).toBe(false);
  }
});

test("an export reads no key alone whose TTL the list has told", async () => {
  const { run, clerk } = await startStore();
  await Promise.all(["a", "b"].map((key) => clerk.put(key, "", { ttlMs: 600_000 })));
  using entry = spyOnBody("entry");
  expect((await run(["export"])).out.match(/expiresAt/g)).toHaveLength(2);
  expect(entry).not.toHaveBeenCalled();
});

test("a repeated import tries to write only its first batch, and the keys that are missing", async () => {
  const { run, clerk } = await startStore();
  const input = Array.from({ length: 2100 }, (_, i) => JSON.stringify({ key: `${i}`, value: "" })).join("\n");
  using entry = spyOnBody("entry");
  await run(["import"], input);
  expect(entry).not.toHaveBeenCalled();

  await clerk.delete("2099");
  using putIf = spyOnBody("putIf");
  expect((await run(["import"], input)).out).toBe("imported 1 key; 2099 already there\n");
  expect(putIf).toHaveBeenCalledTimes(2000 + 1);
});

test("a pipe of several batches is imported whole", async () => {
  const { run } = await startStore();
  const lines = Array.from({ length: 2001 }, (_, i) => JSON.stringify({ key: `${i}`, value: "" }));
  expect((await run(["import"], lines.join("\n"))).out).toMatch(/^imported 2,?001 keys\n$/);
});

test.each([
  ["a backup", []],
  ["a snapshot of etcd", ["--format", "etcd"]],
])("the import of %s is refused, and its advice brings the keys over", { tags: "slow" }, async (what, flags) => {
  const [from, to] = await Promise.all([startStore(), startStore()]);
  const file = join(scratch(), "kv.backup");
  const dataDir = scratch();
  await from.clerk.put("a", "1");
  await from.run(["backup", file, ...flags]);
  expect(await to.run(["import", file])).toMatchObject({
    code: 2,
    err: expect.stringMatching(
      `is ${what}, not an export; .*"kvraft restore FILE --data-dir DIR".*"kvraft export --data-dir DIR"`,
    ),
  });

  await kvraft(["restore", file, "--data-dir", dataDir]);
  await to.run(["import"], (await kvraft(["export", "--data-dir", dataDir])).out);
  expect(await to.clerk.get("a")).toBe("1");
});

/** Parses the input from chunks of one byte. */
async function parse(input: string | Buffer): Promise<unknown[]> {
  async function* chunks() {
    for (const byte of Buffer.from(input)) yield Uint8Array.of(byte);
  }
  const records = [];
  for await (const record of recordsOf(chunks(), "input")) records.push(record);
  return records;
}

const EXPORT = '{"kvraftExport":1}\n{"key":"é","value":"1"}\n{"end":true,"keys":1}\n';
const WINDOWS = `\uFEFF${EXPORT.replaceAll("\n", "\r\n")}\r\n`;

test.each([
  ["a byte order mark and CRLF", WINDOWS],
  ["UTF-16LE", Buffer.from(WINDOWS, "utf16le")],
  ["UTF-16BE", Buffer.from(WINDOWS, "utf16le").swap16()],
])("an export may have %s", async (_, input) => {
  expect(await parse(input)).toEqual([{ key: "é", value: "1", line: 2 }]);
});

test.each([
  ["Latin-1", Buffer.from(EXPORT, "latin1"), "line 2: it is not UTF-8 text"],
  ["half of a surrogate pair", Buffer.from(WINDOWS.replace("é", "\ud800"), "utf16le"), "line 2: it is not UTF-16LE"],
  ["UTF-16 without a byte order mark", Buffer.from(EXPORT, "utf16le"), "line 1: it has a NUL character"],
  ["half of a character at its end", Buffer.concat([Buffer.from(EXPORT), Buffer.of(0xc3)]), "line 4: it is not UTF-8"],
  ["no end mark", EXPORT.replace(/\{"end.*\n/, ""), "line 2: the export is cut off"],
])("an export with %s is refused with its line", async (_, input, message) => {
  await expect(parse(input)).rejects.toThrow(message);
});

test("a string may hold what would be a mistake outside of it", async () => {
  const value = `\\",} // # ${"[".repeat(200)}`;
  expect(await parse(JSON.stringify({ key: "a", value }))).toMatchObject([{ value }]);
});

test("CR line ends are named, but a CR within an object is white space", async () => {
  await expect(parse(EXPORT.replaceAll("\n", "\r"))).rejects.toThrow(/line 1: its lines end with CR alone; .*tr '/);
  expect(await parse('{"key":"a",\r"value":"1"}\r')).toMatchObject([{ key: "a" }]);
});

test("an edited export is accepted without its header and end mark, as its error says", async () => {
  const lines = EXPORT.trim().split("\n").toSpliced(1, 0, '{"key":"added","value":"2"}');
  await expect(parse(lines.join("\n"))).rejects.toThrow("remove its header and end mark");
  expect(await parse(lines.slice(1, -1).join("\n"))).toMatchObject([{ key: "added" }, { key: "é" }]);
});

test("an export that is cut off anywhere is refused", async () => {
  const whole = Buffer.from(EXPORT.trimEnd());
  for (let length = 0; length < whole.length; length++) {
    await expect(parse(whole.subarray(0, length))).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  }
});

test.each([
  ["[]", "not an object"],
  [JSON.stringify([{ key: "a", value: "MQ==" }], null, 2), "it begins an array"],
  [JSON.stringify([{ key: "a", value: "MQ==" }]), "text in base64, .*@base64d"],
  ["# keys", "it has a comment"],
  ['{"key":"a","value":"//"} // the first', "it has a comment"],
  ['{"key":"a", /* text */ "value":""}', "it has a comment"],
  ['{"key":"a","value":"", }', "it has a trailing comma"],
  ['{"key":"a","value":""},', "it has a trailing comma"],
  ['{"key":"a",', "or is cut off"],
  [JSON.stringify({ entries: [] }, null, 2), "indented object; put each object on one line"],
  ['{"key":"a"}', 'one of "value" and "base64"'],
  ['{"key":"a","value":1}', '"value" is not a string'],
  ['{"key":"a","base64":"!"}', "base64"],
  [String.raw`{"key":"\ud800","value":""}`, "surrogate"],
  ['{"key":"a","value":"","ttl":5}', 'unknown field "ttl"'],
  ['{"key":"a","value":"","ttlMs":0}', '"ttlMs" must be'],
  ['{"key":"a","value":"","expiresAt":"2030-01-01T00:00:00"}', '"expiresAt" must be'],
  ['{"key":"a","value":"","expiresAt":"2030-02-31T00:00:00Z"}', '"expiresAt" must be'],
  ['{"end":true,"keys":0}', "no header"],
  ['{"kvraftExport":2}', "format 2"],
])("%s is refused with its line", async (line, why) => {
  await expect(parse(`\n${line}`)).rejects.toThrow(new RegExp(`^input, line 2: .*${why}`));
});

test(
  "the scan of a survey outlasts a compaction",
  { tags: "slow" },
  shardedStory(async (nodes) => {
    await nodes.start([1], { maxHistoryBytes: 10_000 });
    const client = nodes.connect([1]);
    const keys = ["a", "b", "c", "d"];
    const putAll = (letter: string) => Promise.all(keys.map((key) => client.clerk.put(key, letter.repeat(600_000))));
    await putAll("x");
    const seen: string[] = [];
    for await (const { key } of resumingScan(client.clerk, "", { timeoutMs: 5000 })) {
      if (seen.push(key) === 1) await putAll("y");
    }
    expect(seen).toEqual(keys);
  }),
);

test("an import refuses a key that would block a lock, and writes nothing", async () => {
  const { run, clerk } = await startStore();
  const file = join(scratch(), "keys.jsonl");
  writeFileSync(file, '{"key":"locks/door","value":"1"}\n{"key":"locks/door/state","value":"open"}\n');
  const { code, err } = await run(["import", file]);
  expect([code === 0, err]).toEqual([false, expect.stringMatching(/line 2.*would block a lock or a job; rename it/)]);
  expect((await clerk.list("")).entries).toEqual([]);
});

test("an export names each key that an import will refuse, and no other", { tags: "slow" }, async () => {
  const cluster = await EtcdNodes.start(1);
  const node = cluster.nodes.node(1);
  // Only etcd's API accepts such keys.
  for (const key of ["every/report/state", "locks/door", "locks/door/state"]) {
    const body = JSON.stringify({ key: btoa(key), value: btoa("on") });
    await fetch(`${cluster.url(1)}/v3/kv/put`, { method: "POST", body });
  }
  await using _held = await node.clerk.lock("gate");

  const file = join(scratch(), "keys.jsonl");
  const { code, err } = await kvraft(["export", file], {
    KVRAFT_NODES: `127.0.0.1:${cluster.nodes.addresses[0].port}`,
  });
  const named = Array.from(
    err.matchAll(/import will refuse the key "(.*?)".*rename it in the file/g),
    ([, key]) => key,
  );
  expect([code, named]).toEqual([0, ["every/report/state", "locks/door/state"]]);

  writeFileSync(
    file,
    named.reduce((text, key) => text.replace(key, `own/${key}`), readFileSync(file, "utf8")),
  );
  expect((await kvraft(["import", file, "--data-dir", scratch()])).out).toBe("imported 3 keys\n");
});
