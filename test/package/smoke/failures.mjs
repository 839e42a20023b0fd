// Runs the installed tools on inputs that fail, and checks all that a user then gets: the exit code, both streams and
// the page. The argument is a folder of packages that has TypeScript.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";

const [packages] = process.argv.slice(2);
const PACKAGE = resolve("node_modules/kvraft");
const TEMPLATE = readFileSync(join(PACKAGE, "dist/tools/visualizer/page.html"), "utf8");

const folder = realpathSync(mkdtempSync("failures-"));
process.on("exit", () => rmSync(folder, { recursive: true }));

function node(args, cwd = folder) {
  const options = { cwd, encoding: "utf8", env: { ...process.env, NODE_PATH: packages, TZ: "UTC" } };
  const { status, stdout, stderr } = spawnSync(process.execPath, args, options);
  return { status, stdout, stderr };
}

const kvraft = (args, cwd) => node([join(PACKAGE, "kvraft.cjs"), ...args], cwd);

/** Compares a whole result. `varying` has a pattern for each placeholder in the expected text. */
function assertResult(result, { status, stdout = "", stderr = "" }, varying = {}) {
  const masked = (text) =>
    Object.entries(varying).reduce((rest, [name, pattern]) => rest.replaceAll(pattern, `<${name}>`), text);
  assert.equal(masked(result.stderr), stderr);
  assert.equal(masked(result.stdout), stdout);
  assert.equal(result.status, status);
}

/** Checks that a file is the whole visualizer with a failed run in it, and returns that run. */
function failedRunIn(file) {
  const page = readFileSync(file, "utf8");
  const [json] = /(?<=<script type="application\/json" id="record">)[^<]+/.exec(page);
  assert.ok(page.replace(json, "") === TEMPLATE, `${file} is not the visualizer's page`);
  const record = JSON.parse(json);
  assert.equal(record.outcome.ok, false);
  assert.ok(record.events.kind.length > record.servers, "the page has no events");
  return record;
}

await test("kvraft lab, on the skeleton of a new project", () => {
  assertResult(kvraft(["lab", "init", "my-raft"]), {
    status: 0,
    stdout: `Created my-raft. Next:

  cd my-raft
  npm install
  npx kvraft lab 2A

Then write your Raft in raft.ts; handouts/2A.md says how, and README.md lists all labs.
`,
  });

  const cwd = join(folder, "my-raft");
  const page = join(cwd, "kvraft-lab/initial-election-2A.html");
  const replay = 'npx kvraft lab "initial election (2A)" --seed 1';
  const stdout = `Test: initial election (2A) ...
  ... FAILED: expected one leader, got none in 5 s

  Promise broken: A majority of servers that reach each other elects a leader, within 5 seconds (§5.2).

  Look here first:
    - No server has called another. Start an election timer in makeRaft, and request votes when it fires.

  The servers after <time> s:
    S0  is in term 0 and does not lead; has applied nothing
    S1  is in term 0 and does not lead; has applied nothing
    S2  is in term 0 and does not lead; has applied nothing

  See the whole run in a browser: ${page}
  Run this test alone: ${replay}


First failure: initial election (2A)
  expected one leader, got none in 5 s
  Promise broken: A majority of servers that reach each other elects a leader,
  within 5 seconds (§5.2).
  Look here first: No server has called another. Start an election timer in
  makeRaft, and request votes when it fires.
The details are above. To replay it:
  ${replay}

0 of 1 tests passed
`;
  const result = kvraft(["lab", "initial election (2A)", "--seed", "1"], cwd);
  assertResult(result, { status: 1, stdout }, { time: /\d\.\d{3}(?= s:)/g });

  const run = failedRunIn(page);
  assert.deepEqual(
    [run.title, run.seed, run.servers, run.replay, run.outcome.text],
    ["initial election (2A)", 1, 3, replay, "expected one leader, got none in 5 s"],
  );
});

await test("kvraft check, on a stale read", () => {
  const stdout = `not-linearizable: 3 operations on 1 key, <time> ms
Key "x": no order of these 2 operations explains their outcomes (20.000 ms to 50.000 ms).

  process 0  put "2"     |--|         <- from here
  process 1  get -> "1"        |--|   <- fits nowhere

The key's value is known from the operation marked "from here"; it left what it read or wrote.
`;
  assertResult(kvraft(["check", resolve("bad.jsonl")]), { status: 1, stdout }, { time: /\d+(?= ms\n)/g });
});

await test("kvraft check, on a missing file", () => {
  const reason = "ENOENT: no such file or directory, stat 'missing.jsonl'";
  const stderr = `kvraft: missing.jsonl: cannot be read (${reason}) [UNREADABLE]\n`;
  assertResult(kvraft(["check", "missing.jsonl"]), { status: 2, stderr });
});

/** Returns the command of a copy of the package whose leaders commit what a single server has stored. */
function commandWithBug() {
  const copy = join(folder, "with-bug");
  for (const part of ["kvraft.cjs", "package.json", "dist/bundle", "dist/tools/visualizer/page.html"]) {
    cpSync(join(PACKAGE, part), join(copy, part), { recursive: true });
  }
  const chunks = join(copy, "dist/bundle/esm");
  const engine = join(
    chunks,
    readdirSync(chunks).find((name) => name.startsWith("engine-")),
  );
  const parts = readFileSync(engine, "utf8").split("return values[values.length >>> 1];");
  assert.equal(parts.length, 2, "majorityValue has changed; plant the bug in its new text");
  writeFileSync(engine, parts.join("return values[0];"));
  return join(copy, "kvraft.cjs");
}

await test("kvraft sweep, on a leader that commits without a majority", () => {
  const command = commandWithBug();
  const { version } = JSON.parse(readFileSync(join(PACKAGE, "package.json"), "utf8"));
  const rule = "what is committed is durable on a majority";
  const replay = "npx kvraft sweep --replay 1";
  const stdout = `seeds 1 to 1, on 2 threads
1 seed in <speed>; 0.0 simulated hours, <operations>
1 FAILED; summary in kvraft-sweep/summary.json
`;
  const stderr = `FAILED seed 1 of v${version} [<plan>] ${rule}: <violation> | replay: ${replay}
1 of 1 seeds, <speed>, 1 FAILED
seed 1: open kvraft-sweep/seed-1.html in a browser to see what happened
seed 1: to keep it, run this before the fix: npx kvraft sweep --shrink kvraft-sweep/seed-1.json \
--to test/tools/sweep/regressions/NAME.json --about "what it exercises"
`;
  const varying = {
    plan: /\d+ servers; .* healed[^\]\n]*/g,
    violation: /leader \d commits \(\d+, term \d+\), durable on 1 server, which is no majority of( S\d)+/g,
    speed: /[\d.]+ s, \d+ a second( \(\d+ in the second half\))?|\d+ seeds\/s, \d+ simulated s\/s/g,
    operations: /\d+ operations?/g,
    moment: /[\d.]+ s \(#\d+\)/g,
    figures: /\d+ events in [\d.]+ simulated s, hash \w+/g,
  };
  assertResult(node([command, "sweep", "--seeds", "1", "--workers", "2"]), { status: 1, stdout, stderr }, varying);

  const written = join(folder, "kvraft-sweep");
  assert.deepEqual(readdirSync(written).sort(), ["seed-1.html", "seed-1.json", "summary.json"]);
  const run = failedRunIn(join(written, "seed-1.html"));
  assert.deepEqual([run.title, run.seed, run.replay], ["Seed 1", 1, replay]);
  assert.match(run.outcome.text, varying.violation);

  const verdict = `seed 1 violated "${rule}" at <moment>: <violation>\n<figures>\n`;
  for (const source of ["1", "kvraft-sweep/seed-1.json"]) {
    assertResult(node([command, "sweep", "--replay", source, "--quiet"]), { status: 1, stdout: verdict }, varying);
  }
});

await test("simulateStore, on a billing worker that sends a receipt twice", () => {
  const stderr = `seed <seed> failed in <machine> at <time> s: AssertionError: the receipt of order <order> was sent twice

The fewest faults that still cause it (<some> random ones):
<faults>
Replay: run this test with <variables> TZ=UTC
Page:   ${folder}/kvraft-failures/<page>
`;
  const varying = {
    faults: /(^ +\d+\.\d{3} s {2}\w.*\n)+(?=\n)/gm,
    seed: /(?<=^seed )\d+/g,
    machine: /(?<=failed in )\w+/g,
    time: /\d+\.\d{3}(?= s:)/g,
    order: /(?<=order )\d+/g,
    some: /\d+ of \d+/g,
    variables: /KVRAFT_SEED=\d+ KVRAFT_FAULTS=[\d,]+/g,
    page: /seed-\d+-\w{8}\.html/g,
  };
  const result = node([join(PACKAGE, "examples/billing/check.mjs"), "--mistake", "side-effect"]);
  assertResult(result, { status: 1, stderr }, varying);

  const [headline] = result.stderr.split("\n");
  const [variables] = result.stderr.match(varying.variables);
  const run = failedRunIn(join(folder, "kvraft-failures", result.stderr.match(varying.page)[0]));
  assert.equal(run.seed, Number(headline.match(varying.seed)));
  assert.ok(run.replay.includes(variables), run.replay);
  assert.ok(run.outcome.text.endsWith(/the receipt.*/.exec(headline)[0]), run.outcome.text);
});
