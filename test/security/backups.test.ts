import { expect, test } from "vitest";

import { withNodes } from "../harness/sim/node-story.js";

test("only operators can take a backup", () =>
  withNodes(
    async (cluster) => {
      await cluster.startAll();
      await cluster.leader("users");
      const secret = await cluster.connect().users.set("web", { read: [""], write: [""] });
      const chunks = cluster.connect({ secret: secret as string }).backup();
      await expect(chunks[Symbol.asyncIterator]().next()).rejects.toMatchObject({ code: "NOT_PERMITTED" });
    },
    { nodes: 1 },
  ));
