// A test of your own protocol. Here: clients add lines to a journal, and ask again when no answer comes. The network
// loses a tenth of all messages. Does each line end up in the journal once? `simulate` runs it in virtual time,
// thousands of times a minute, and each seed gives the same run again.
import assert from "node:assert/strict";

import { makeService } from "kvraft/labrpc";
import { checkLinearizable, HistoryRecorder, simulate, startCluster } from "kvraft/sim";

/** The protocol's server. With `remembers` it knows a request that it has carried out before. */
const server = (remembers) => (process) => {
  const seen = new Set();
  let journal = "";
  const append = ({ id, line }) => {
    if (!remembers || !seen.has(id)) journal += line;
    seen.add(id);
    return {};
  };
  process.serve(makeService("Journal", { append, read: () => ({ journal }) }));
};

/** The protocol's client: null means that the request or its answer got lost, and nobody knows which. */
async function call(journal, method, args) {
  for (;;) {
    const answer = await journal.call(`Journal.${method}`, args);
    if (answer !== null) return answer;
  }
}

/** One world: two clients write and read at the same time. Returns whether what they saw can be explained. */
const world = (remembers) => async (runtime) => {
  const conditions = { delayMs: [1, 10], loss: 0.1 };
  const cluster = startCluster(runtime, { servers: 1, conditions, run: server(remembers) });
  const history = new HistoryRecorder(runtime.clock);
  const client = async (me) => {
    const [journal] = cluster.clientEnds(me);
    for (const line of ["a", "b", "c"].map((letter) => `${letter}${me} `)) {
      const write = history.invoke(me, "append", "journal", line);
      await call(journal, "append", { id: line, line });
      history.ok(write);
      const read = history.invoke(me, "get", "journal");
      history.ok(read, (await call(journal, "read", {})).journal);
    }
  };
  await Promise.all([client(0), client(1)]);
  return checkLinearizable(history.events);
};

/** The first of 500 seeds that shows a mistake, or null. */
async function search(remembers) {
  for (let seed = 1; seed <= 500; seed++) {
    const { verdict, explanation } = await simulate({ seed }, world(remembers));
    if (verdict !== "linearizable") return { seed, explanation };
  }
  return null;
}

const found = await search(false);
console.log(`a server that forgets requests: seed ${found?.seed} shows the mistake\n\n${found?.explanation}\n`);
assert.notEqual(found, null);
assert.equal(await search(true), null);
console.log("a server that remembers them: 500 seeds, and nothing to find");
