import { expect, test } from "vitest";

import { kvraft } from "../harness/process/command-line.js";

test.each(["add host:1", "add 2=host", "remove", "remove 1 2", "remove 1 --learner", "replace two", "grow"])(
  "kvraft member %s is refused before it connects",
  async (line) => {
    expect(await kvraft(["member", ...line.split(" ")], { KVRAFT_NODES: "127.0.0.1:1" })).toMatchObject({
      code: 2,
      err: expect.stringContaining("[INVALID_ARGUMENT]"),
    });
  },
);
