// Forms that an earlier release took. Each could silently give another result now, and so must be refused.

import { expect, test } from "vitest";

import { PaxosNode } from "../../server/index.js";
import { withNodes } from "../harness/sim/node-story.js";

/** Its `restore` takes anything without a length for an empty state. */
class OnePiece {
  items: number[] = [];

  apply(item: number): void {
    this.items.push(item);
  }

  snapshot(): unknown {
    return Uint8Array.from(this.items);
  }

  restore(bytes: Uint8Array): void {
    this.items = Array.from({ length: bytes.length }, (_, i) => bytes[i]!);
  }
}

class InChunks extends OnePiece {
  override snapshot(): unknown {
    return [super.snapshot()];
  }

  override restore([bytes]: never): void {
    super.restore(bytes);
  }
}

/** It cannot take a snapshot before its first restore or command. */
class LateOnePiece extends OnePiece {
  override items = undefined as never;
}

test.each([OnePiece, LateOnePiece])("%o is refused at the start, and its data stays", (Machine) =>
  withNodes(
    async (cluster) => {
      const start = (list: OnePiece) => cluster.start(1, { stateMachines: { list: list as never } });
      const node = await start(new InChunks());
      await node.rsm("list").submit(7);
      await node.snapshot("list");
      await node.close();
      cluster.crash(1);

      await expect(start(new Machine())).rejects.toThrow("return [bytes]");
      const list = new InChunks();
      await start(list);
      expect(list.items).toEqual([7]);
    },
    { nodes: 1 },
  ),
);

test("isQuestion is refused as a method of a group's settings too", () =>
  withNodes(async (cluster) => {
    class Settings {
      isQuestion(): boolean {
        return false;
      }
    }
    const options = { stateMachines: { list: new InChunks() }, groupSettings: { list: new Settings() } };
    await expect(cluster.start(1, options as never)).rejects.toThrow("did you mean isQuery?");
  }));

test.each([
  ["electionTimeout", "timeout"],
  ["heartbeatInterval", "learningInterval"],
])("PaxosNode refuses %s, which its configuration would override", (name, inConfiguration) => {
  const config = { nodes: [{ id: 1, host: "127.0.0.1", port: 0 }], myid: 1 };
  expect(() => new PaxosNode(config, { [name]: 300 })).toThrow(`set ${inConfiguration} in the configuration`);
});
