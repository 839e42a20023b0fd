// The lab tester's suite for the lab `kvsrv`: one unreplicated server, whose put succeeds only at the key's current
// version.

import { KVSrvCluster } from "../clusters/kvsrv-cluster.js";
import { LabError } from "../lab.js";
import { Race } from "../checks/racing.js";
import { Suite } from "../test.js";
import { randomText } from "../values.js";
import { VersionedHistory } from "../checks/versioned-history.js";
import { versionedRules } from "./clerk-rules.js";

export const suiteKvsrv = new Suite("kvsrv");

suiteKvsrv.test("one client and reliable put (kvsrv)", async (lab) => {
  const clerk = new VersionedHistory(lab).record(new KVSrvCluster(lab).makeClerk());
  await clerk.expectPut("k", "6.5840", 0, "OK");
  await clerk.check("k", "6.5840", 1);
  await clerk.expectPut("k", "too old", 0, "ErrVersion");
  await clerk.expectPut("k", "too new", 2, "ErrVersion");
  await clerk.check("k", "6.5840", 1);
  await clerk.expectPut("y", "no such key", 1, "ErrNoKey");
  await clerk.check("y", "", 0);
  // A key with an empty value exists. The lock of the next lab depends on that.
  await clerk.expectPut("k", "", 1, "OK");
  await clerk.check("k", "", 2);
});

versionedRules(suiteKvsrv, (lab) => {
  const cluster = new KVSrvCluster(lab);
  const history = new VersionedHistory(lab);
  return (link) => history.record(cluster.makeClerk(link));
});

suiteKvsrv.test("many clients racing to put values to the same key (kvsrv)", async (lab) => {
  const cluster = new KVSrvCluster(lab);
  const history = new VersionedHistory(lab);
  const race = new Race(lab, ["k"]);
  const end = lab.clock.now() + 1000;
  const clients = Array.from({ length: 10 }, (_, client) =>
    lab.spawn(() => race.run(client, history.record(cluster.makeClerk()), 10, () => lab.clock.now() >= end)),
  );
  await Promise.all(clients);
  await race.checkCount(history.record(cluster.makeClerk()), true);
});

// The course allows the heap to grow by 200 bytes for each of 100,000 clients. This test measures the encoded state
// instead, whose size is exact, so far fewer clients suffice. The limit must be tighter too, because a client's session
// encodes in about ten bytes.
suiteKvsrv.test("memory use with many put clients (kvsrv)", async (lab) => {
  const clients = 2000;
  const maxBytesPerClient = 1;
  const cluster = new KVSrvCluster(lab);
  const history = new VersionedHistory(lab);
  const value = randomText(lab.random, 1000);
  const put = (version: number): Promise<unknown> =>
    history.record(cluster.makeClerk()).expectPut("k", value, version, "OK");
  await put(0);
  const before = cluster.server.snapshot().length;
  if (!(before >= value.length)) {
    throw new LabError(
      `snapshot() returned ${before} bytes with a value of ${value.length} stored; encode the whole state`,
    );
  }
  for (let version = 1; version <= clients; version++) await put(version);
  const growth = cluster.server.snapshot().length - before;
  if (growth > clients * maxBytesPerClient) {
    const each = (growth / clients).toFixed(1);
    throw new LabError(
      `the server's state grew by ${each} bytes for each of ${clients} clients that overwrote one key, expected at most ${maxBytesPerClient}`,
      "noSessions",
    );
  }
});

suiteKvsrv.test("one client, unreliable net (kvsrv)", async (lab) => {
  const clerk = new VersionedHistory(lab).record(new KVSrvCluster(lab, { unreliable: true }).makeClerk());
  let maybes = 0;
  // One put in ten loses its reply. The course's 100 puts could all be lucky, which for 200 is as good as impossible.
  const puts = 200;
  for (let version = 0; version < puts; version++) {
    const value = `value ${version}`;
    const result = await clerk.put("k", value, version);
    // This is the only client, and it resends until the server replies. So the put has been applied, whatever it
    // returned.
    if ((await clerk.get("k")).version === version) {
      const problem = `put(k) at version ${version} returned ${result}, and the server has not applied it`;
      throw new LabError(`${problem}; resend a put until the server replies`, "maybe");
    }
    if (result === "ErrMaybe") {
      maybes++;
      await clerk.expectPut("k", "repeated", version, "ErrVersion", "ErrMaybe");
    }
    await clerk.check("k", value, version + 1);
  }
  if (maybes === 0) throw new LabError(`none of ${puts} puts returned ErrMaybe, although replies were lost`, "maybe");
});
