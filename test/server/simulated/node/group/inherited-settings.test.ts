// @module-tag quick
// A group's settings may be an instance of a class.

import { expect, test } from "vitest";

import { withNodes } from "../../../../harness/sim/node-story.js";
import { Sum } from "../../../../harness/sim/sum.js";

class Settings {
  readonly #limit = 10;

  get rules() {
    return 3;
  }

  get maxRules() {
    return 2;
  }

  isCommand(command: number) {
    return command < this.#limit;
  }

  isQuery(query: string) {
    return query.length < this.#limit;
  }
}

class WithSize extends Settings {
  get maxRaftState() {
    return "1KiB";
  }
}

class RulesReporter extends Sum {
  override apply(_command: number, { rules }: { rules: number }) {
    return rules;
  }
}

test.for([Settings, WithSize])("a group obeys the getters and methods of $name", (Class) =>
  withNodes(
    async (cluster) => {
      const node = await cluster.start(1, {
        stateMachines: { sum: new RulesReporter() },
        groupSettings: { sum: new Class() },
      });
      await cluster.runtime.clock.sleep(5000);
      const rsm = node.rsm("sum");
      expect(await rsm.submit(1)).toBe(2);
      expect(await rsm.query("total")).toBe(0);
      await expect(rsm.submit(10)).rejects.toThrow("isCommand has refused");
      await expect(rsm.query("a query that is too long")).rejects.toThrow("malformed");

      for (let i = 0; i < 100; i++) await rsm.submit(1);
      expect(node.status().groups["sum"].snapshotIndex > 0).toBe(Class === WithSize);
    },
    { nodes: 1 },
  ),
);

test("the class may have fields of its own, unless one resembles a setting", () =>
  withNodes(
    async (net) => {
      class Policy {
        limit = 5;
        isCommand = (value: number) => value <= this.limit;
      }
      const start = (sum: object) => net.start(1, { stateMachines: { sum: new Sum() }, groupSettings: { sum } });
      await expect(start(Object.assign(new Policy(), { isQeury: () => false }))).rejects.toThrow(
        "did you mean isQuery?",
      );
      await expect(start({ limit: 5 })).rejects.toThrow("has no option limit");
      const client = (await start(new Policy())).rsm("sum");
      expect(await client.submit(5)).toBe(5);
      await expect(client.submit(6)).rejects.toThrow();
    },
    { nodes: 1 },
  ));
