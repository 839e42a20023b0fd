// Configuration that updates itself: every process follows the keys below "config/", and anybody may change some of them.
// Guaranteed: every process sees each change, once and in order, and sees together what was changed together.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { connect, startNode } from "kvraft/server";

const PREFIX = "config/";

class LiveConfig extends EventEmitter {
  values = {};

  /** Follows the configuration until the clerk is closed. */
  async follow(clerk) {
    for (;;) {
      const { entries, revision } = await clerk.list(PREFIX);
      this.values = Object.fromEntries(entries.map(({ key, value }) => [key.slice(PREFIX.length), value]));
      this.emit("change", this.values);
      try {
        for await (const { changes } of clerk.watch(PREFIX, { from: revision + 1 })) {
          for (const { type, key, entry } of changes) {
            if (type === "put") this.values[key.slice(PREFIX.length)] = entry.value;
            else delete this.values[key.slice(PREFIX.length)];
          }
          this.emit("change", this.values);
        }
        return;
      } catch (error) {
        // So much has changed while this process was cut off that the store has forgotten some of it: read everything again.
        if (error.code !== "COMPACTED") throw error;
      }
    }
  }
}

const dataDir = await mkdtemp(join(tmpdir(), "kvraft-config-"));
const nodes = [1, 2, 3].map((id) => ({ id, host: "127.0.0.1", port: 7230 + id }));
const running = await Promise.all(nodes.map(({ id }) => startNode({ nodes, myid: id, dataDir })));
const client = connect("127.0.0.1:7231"); // from a process without a node; one address is enough

const config = new LiveConfig();
config.on("change", (values) => console.log(values));
const following = config.follow(client.clerk);
await once(config, "change");

// Two people change something at the same moment, through different nodes. One of them changes two values as one.
const [ada, grace] = running.map(({ clerk }) => clerk);
await Promise.all([
  ada.put("config/logLevel", "debug"),
  grace.transaction((tx) => {
    tx.put("config/database", "db2.example.com");
    tx.put("config/databasePort", "5433");
  }),
]);
while (Object.keys(config.values).length < 3) {
  await once(config, "change");
  assert.equal("database" in config.values, "databasePort" in config.values, "never one without the other");
}
assert.deepEqual(config.values, { logLevel: "debug", database: "db2.example.com", databasePort: "5433" });

await client.close();
await following;
await Promise.all(running.map((node) => node.close()));
await rm(dataDir, { recursive: true });
