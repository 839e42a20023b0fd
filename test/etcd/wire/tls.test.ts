import { expect, test } from "vitest";

import type { Credentials } from "../../../etcd/rpc.js";
import { Keyring } from "../../../transport/index.js";
import { PROTOCOLS } from "../../harness/process/etcd-client.js";
import { callOf } from "../../harness/sim/etcd-story.js";
import { Authority } from "../../transport/certificates.js";
import { serve } from "./stubs.js";

test.each(PROTOCOLS)("passes on only certificates that the authority has signed, over %s", async (protocol) => {
  const authority = new Authority("ours");
  const subjects: unknown[] = [];
  const identify = ({ certificate }: Credentials) => (subjects.push(certificate?.subject), callOf().rights);
  const { client, server, memory } = await serve(
    { identify },
    { keyring: new Keyring({ tls: authority.issue("127.0.0.1") }) },
  );
  await expect(client({ protocol }).call("put")).rejects.toMatchObject({ status: 14 });
  for (const own of [authority.issue("alice"), new Authority("theirs").issue("alice"), {}]) {
    await client({ protocol, tls: { ...own, ca: authority.certificate } }).call("put");
  }
  expect(subjects).toEqual(["CN=alice", undefined, undefined]);
  await server.close();
  expect(memory.bytes).toBe(0);
});
