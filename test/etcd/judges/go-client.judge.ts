// Runs the integration tests of etcd's Go client against kvraft. They are copied from Debian's package into a temporary
// GOPATH, in which go/integration takes the place of the package that starts etcd's servers. Each test runs
// in a process of its own, and starts its own nodes unless it shares some.
import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";

import { beforeAll, expect, test } from "vitest";

import { freePorts } from "../../../tools/launcher/index.js";
import { PROGRAM } from "../../harness/process/processes.js";
import { byDepth } from "../../harness/runner/depth.js";
import { Child, run, scratchDirectory } from "./children.js";
import { CAN_SHARE, onSharedNodes } from "./go-client-sharing.js";
import { etcdSources, goVariables, program } from "./programs.js";

const FILES = ["kv", "txn", "lease/lease", "watch", "watch_fragment", "namespace", "mirror", "lease/leasing"];

/** The tests of those files that do not run, and why. */
const LEFT_OUT: Readonly<Record<string, string>> = {
  TestKVLargeRequests: "it sets the server's request limit, which is fixed at etcd's default in kvraft",
  TestConfigurableWatchProgressNotifyInterval:
    "it sets the interval of progress notifications, which is fixed in kvraft",
  TestKVForLearner: "it adds a learner through etcd's API, which does not change kvraft's members",
  TestBalancerSupportLearner: "it adds a learner too",
  TestLeaseKeepAliveHandleFailure: "etcd has disabled it",
  TestTxnReadRetry: "etcd has disabled it",
};

/** The number of tests that etcd 3.5.16 has beside those. */
const EXPECTED_TESTS = 123;

/**
 * These tests race against the wall clock, often with a lease of a few seconds, so their nodes elect a leader quickly.
 */
const RACING = new Set([
  "TestKVPutStoppedServerAndClose",
  "TestLeaseDeleteRangeContendDel",
  "TestLeaseKeepAliveCloseAfterDisconnectRevoke",
  "TestLeaseKeepAliveFullResponseQueue",
  "TestLeaseKeepAliveInitTimeout",
  "TestLeaseKeepAliveNotFound",
  "TestLeaseKeepAliveOneSecond",
  "TestLeaseKeepAliveTTLTimeout",
  "TestLeaseRenewLostQuorum",
  "TestLeaseTimeToLive",
  "TestLeasingDeleteRangeContendTxn",
  "TestLeasingReconnectOwnerRevoke",
  "TestLeasingReconnectOwnerRevokeCompact",
  "TestLeasingSessionExpire",
  "TestLeasingSessionExpireCancel",
  "TestV3LeaseFailureOverlap",
  "TestWatchCancelOnServer",
  "TestWatchEventType",
]);

/** These tests skip themselves if they lose a race of their own. */
const MAY_SKIP = new Set(["TestLeaseRenewLostQuorum", "TestWatchResumeInitRev"]);

/**
 * This test starts seven clusters, one after another. It runs first, so that it does not finish long after the others.
 */
const SLOWEST = "TestLeasingSessionExpireCancel";

const SHIM = "judge/integration";

const go = program("go");
const originals = join(etcdSources(), "tests/integration/clientv3");
const sources = ["util.go", ...FILES.map((name) => `${name}_test.go`)].map((path) => ({
  file: basename(path),
  text: readFileSync(join(originals, path), "utf8"),
}));
const found = sources.flatMap(({ text }) =>
  [...text.matchAll(/^func (Test\w+)\(/gm)].map(([, name]) => name as string),
);
const names = found.filter((name) => !(name in LEFT_OUT));

/**
 * Adapts a test file. All files join one package, the shim replaces the imports that would compile etcd's whole
 * server, and each timeout whose only effect is to fail the test is extended. Two tests end with a check of etcd's
 * count of requests by client version. kvraft has no such metric, so they return before it. The two tests that contend
 * with a delete cancel their last put, and assume that it cannot take effect afterwards. No server promises that, so
 * here they wait for it. TestLeaseRenewLostQuorum leaves two seconds for two restarts and an election, so it gets a
 * longer lease, and an outage that still spans a keep-alive. A shallow run has fewer clients in
 * TestLeasingPutGetDeleteConcurrent.
 *
 * TestLeasingReconnectOwnerRevokeCompact leaves five seconds for a node's catch-up and five writes in a row, which a
 * busy disk exceeds. Its timeout stays below the session's TTL of 60 s, because an expiry would also free the key.
 */
function adapt(source: string): string {
  return source
    .replace(/^package \w+$/m, "package tests")
    .replace(
      /"go\.etcd\.io\/etcd\/(?:server|tests)\/v3\/(?:etcdserver\/api\/)?(embed|v3rpc|integration)"/g,
      `$1 "${SHIM}"`,
    )
    .replace(/^.*Metric\(\s*"etcd_server_client_requests_total"/gm, "return; $&")
    .replace("putkv.Put(ctx, key,", "putkv.Put(context.TODO(), key,")
    .replace("r, err := cli.Grant(context.TODO(), 4)", "r, err := cli.Grant(context.TODO(), 30)")
    .replace("time.Duration(r.TTL-2)", "time.Duration(r.TTL/3+2)")
    .replace("WithTimeout(context.TODO(), 5*time.Second)", "WithTimeout(context.TODO(), 30*time.Second)")
    .replace("lkvs := make([]clientv3.KV, 16)", `lkvs := make([]clientv3.KV, ${byDepth(4, 16)})`)
    .replace(
      /(?<=case <-time\.After\()(.*)(?=\):\n(?:\s*(?:cancel\(\)|<-\w+)\n)*\s*t\.(?:Fatal|Error))/g,
      "integration.Generous($1)",
    );
}

const directory = scratchDirectory();
const binary = join(directory, "client.test");

beforeAll(async () => {
  cpSync(new URL("go/integration", import.meta.url), join(directory, "src", SHIM), { recursive: true });
  const tests = join(directory, "src/tests");
  mkdirSync(tests);
  // In a GOPATH, Go resolves import paths with a major version only for code that has a go.mod.
  writeFileSync(join(tests, "go.mod"), "module tests\n");
  for (const { file, text } of sources) writeFileSync(join(tests, file), adapt(text));
  await run(go, ["test", "-c", "-vet=off", "-o", binary], { cwd: tests, env: goVariables(directory) });
});

test("etcd's sources have the expected tests", () => {
  expect(names.length).toBeGreaterThanOrEqual(EXPECTED_TESTS);
  expect(found).toEqual(expect.arrayContaining([...Object.keys(LEFT_OUT), ...RACING, ...MAY_SKIP, ...CAN_SHARE]));
});

async function runTest(name: string, env: Readonly<Record<string, string>>): Promise<void> {
  const child = new Child(binary, [`-test.run=^${name}$`, "-test.v", "-test.timeout=8m"], { name, env });
  const how = await child.ended;
  const verdict = new RegExp(`^--- (\\w+): ${name} `, "m").exec(child.stdout)?.[1];
  if (how === 0 && (verdict === "PASS" || (verdict === "SKIP" && MAY_SKIP.has(name)))) return;
  // CI's summary has only the first lines of an error, so the test's own message comes before the nodes' logs.
  const reason = /\w+\.go:\d+: .*|^panic: .*/m.exec(child.stdout + child.stderr)?.[0] ?? "no message";
  const output = `${child.stdout}\n${child.stderr.slice(0, 4000)}`;
  throw new Error(`${verdict ?? "no verdict"}, exit ${how}: ${reason}\n${output}`);
}

const sharing = byDepth([...CAN_SHARE], []);
const apart = names.filter((name) => !sharing.includes(name));

for (const name of apart.toSorted((a, b) => Number(b === SLOWEST) - Number(a === SLOWEST))) {
  test.concurrent(name, async () => {
    const electionTimeout = RACING.has(name) ? "400ms" : "1s";
    await runTest(name, {
      JUDGE_COMMAND: JSON.stringify([process.execPath, PROGRAM, "serve", `--election-timeout=${electionTimeout}`]),
      JUDGE_PORTS: (await freePorts(9)).join(" "),
      JUDGE_DIRECTORY: directory,
    });
  });
}

for (const name of sharing) {
  test(name, () => onSharedNodes((ports) => runTest(name, { JUDGE_SHARED: JSON.stringify(ports) })));
}
