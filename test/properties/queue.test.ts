import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Queue } from "../../runtime/index.js";
import { holds } from "./property.js";

const change = fc.tuple(fc.constantFrom("push", "push", "shift", "remove", "clear"), fc.nat(20));

test("a Queue behaves like an array, at any offset in its ring buffer", () => {
  holds(
    fc.property(fc.array(change, { maxLength: 60 }), (changes) => {
      const queue = new Queue<number>();
      const model: number[] = [];
      let value = 0;
      for (const [kind, by] of changes) {
        if (kind === "push") {
          for (let i = 0; i < by; i++) {
            queue.push(++value);
            model.push(value);
          }
        }
        if (kind === "shift") for (let i = 0; i < by; i++) expect(queue.shift()).toBe(model.shift());
        if (kind === "remove" && by < model.length) {
          queue.remove(by);
          model.splice(by, 1);
        }
        if (kind === "clear") {
          queue.clear();
          model.length = 0;
        }
        expect([...queue]).toEqual(model);
        expect(queue.length).toBe(model.length);
        for (const place of [0, by, model.length]) expect(queue.at(place)).toBe(model[place]);
      }
    }),
    100,
  );
});
