// @module-tag slow

import { spawn } from "node:child_process";
import { once } from "node:events";

import { expect, onTestFinished, test } from "vitest";

import { freePorts } from "../harness/process/nodes.js";
import { PROGRAM } from "../harness/process/processes.js";

/** Makes the lookup of stuck.test keep the process alive and never answer. */
const STUCK_RESOLVER = `
  import dns from "node:dns";
  const { lookup } = dns;
  dns.lookup = (name, ...rest) => {
    if (name !== "stuck.test") return lookup(name, ...rest);
    console.log("looking up");
    setInterval(() => {}, 1000);
  };`;

test.each([
  ["a peer's name", "1", "listens on"],
  ["its own name", "2", "looking up"],
])("a node that is stopped during the lookup of %s exits with 0", async (_name, myid, cue) => {
  const [one, two] = await freePorts(2);
  const preload = ["--import", `data:text/javascript,${encodeURIComponent(STUCK_RESOLVER)}`];
  const flags = ["--myid", myid, "--nodes", `1=127.0.0.1:${one},2=stuck.test:${two}`];
  const env = { ...process.env, KVRAFT_SECRET: "the secret of this test", KVRAFT_ENABLE_DATA_PERSISTENCE: "false" };
  const child = spawn(process.execPath, [...preload, PROGRAM, "serve", ...flags], { env });
  onTestFinished(() => void child.kill("SIGKILL"));
  child.stdout.on("data", (text) => String(text).includes(cue) && child.kill("SIGTERM"));
  expect(await once(child, "exit")).toEqual([0, null]);
});
