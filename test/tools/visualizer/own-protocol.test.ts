import { expect, test } from "vitest";

import { recordLines } from "../../../tools/visualizer/index.js";
import { makeService } from "../../../labrpc/index.js";
import { HistoryRecorder, RunRecorder, simulate, startCluster, type RunRecord } from "../../../sim/index.js";
import { SEED } from "../../harness/runner/depth.js";

/** A register on one server, whose crash loses everything, and how its run is told. */
async function record(isRecorded: boolean): Promise<{ record: RunRecord; hash: string }> {
  return simulate({ seed: SEED }, async (runtime) => {
    const { clock, trace } = runtime;
    const recorder = new RunRecorder({ title: "own", servers: 1, clients: 1, clock });
    const history = new HistoryRecorder(clock, isRecorded ? recorder : undefined);
    const cluster = startCluster(runtime, {
      servers: 1,
      conditions: { delayMs: [1, 1] },
      ...(isRecorded && { recorder }),
      run: (process) => {
        let value: string | null = null;
        const put = (args: { value: string }): object => {
          ({ value } = args);
          return {};
        };
        process.serve(makeService("Register", { put, get: () => ({ value }) }));
      },
    });
    const [server] = cluster.clientEnds(0);
    const write = history.invoke(0, "put", "x", "1");
    await server!.call("Register.put", { value: "1" });
    history.ok(write);
    const machine = cluster.machine(0);
    machine.pause();
    machine.resume();
    machine.crash(true);
    recorder.note(null, "all is lost");
    machine.start();
    const read = history.invoke(0, "get", "x");
    history.ok(read, (await server!.call<{ value: string | null }>("Register.get", {}))!.value);
    return { record: recorder.finish({ history: history.events }), hash: trace.hash() };
  });
}

test("a run of another protocol is recorded completely, checked, and the same without a recorder", async () => {
  const { record: run, hash } = await record(true);
  expect([...recordLines(run)].map((line) => line.replace(/^.*?# *\d+ +/, "").trim())).toMatchInlineSnapshot(`
    [
      "S0  starts, term 0, log to 0",
      "c0  calls put x "1"",
      "c0 → S0  put {value: "1"}",
      "c0 → S0  received: put {value: "1"}",
      "S0 → c0  put reply {}",
      "S0 → c0  received: put reply {}",
      "c0  returns put x "1"",
      "S0  is paused",
      "S0  wakes",
      "S0  crashes: power lost",
      "all is lost",
      "S0  starts, term 0, log to 0",
      "c0  calls get x",
      "c0 → S0  get {}",
      "c0 → S0  received: get {}",
      "S0 → c0  get reply {value: null}",
      "S0 → c0  received: get reply {value: null}",
      "c0  returns get x → absent",
    ]
  `);
  expect(run.outcome).toEqual({ ok: false, text: "not-linearizable: 2 operations" });
  expect(run.illegal?.text).toContain("fits nowhere");
  expect((await record(false)).hash).toBe(hash);
});
