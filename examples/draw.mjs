// The same journal as in simulate.mjs, drawn: a page for the browser with every message, crash and operation of one
// run. The first thing that cannot be explained is marked. Usage: node draw.mjs [page.html]
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { makeService } from "kvraft/labrpc";
import { HistoryRecorder, inspectorHtml, RunRecorder, simulate, startCluster } from "kvraft/sim";

const seed = 3;
const record = await simulate({ seed }, async (runtime) => {
  const { clock } = runtime;
  // Writes down all that it is told, and changes nothing: the run is the same without it.
  const recorder = new RunRecorder({ title: "A journal that forgets requests", seed, servers: 1, clients: 2, clock });
  const history = new HistoryRecorder(clock, recorder); // tells it of operations
  const cluster = startCluster(runtime, {
    servers: 1,
    conditions: { delayMs: [1, 10], loss: 0.1 },
    recorder, // is told of messages, crashes and starts
    run: (process) => {
      let journal = "";
      const append = ({ line }) => {
        journal += line;
        recorder.note(process.me, `the journal is "${journal}"`); // and of whatever you want to see
        return {};
      };
      process.serve(makeService("Journal", { append, read: () => ({ journal }) }));
    },
  });
  const client = async (me) => {
    const [server] = cluster.clientEnds(me);
    const call = async (method, args) => (await server.call(`Journal.${method}`, args)) ?? call(method, args);
    for (const line of ["a", "b", "c"].map((letter) => `${letter}${me} `)) {
      const write = history.invoke(me, "append", "journal", line);
      await call("append", { line });
      history.ok(write);
      const read = history.invoke(me, "get", "journal");
      history.ok(read, (await call("read", {})).journal);
    }
  };
  await Promise.all([client(0), client(1)]);
  return recorder.finish({ history: history.events });
});

const file = process.argv[2] ?? join(tmpdir(), "journal.html");
writeFileSync(file, inspectorHtml(record));
console.log(`${record.outcome.text}\n${record.illegal?.text}\n\nopen ${file} in a browser`);
assert.equal(record.outcome.ok, false);
assert.notEqual(record.illegal, null);
