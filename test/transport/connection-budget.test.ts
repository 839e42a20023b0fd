// @module-tag quick

import { expect, test } from "vitest";

import { ConnectionBudget } from "../../transport/index.js";

/** The first letter of a connection's name is its holder. */
function budgetOf(clients: number) {
  const budget = new ConnectionBudget({ clients, setBy: "maxConnections", reserve: 1, handshakes: 1 });
  const evicted: string[] = [];
  const named = (name: string) => ({ evict: () => void evicted.push(name) });
  const admit = (name: string, more = {}) => budget.admit({ ...named(name), ...more }, name.charAt(0));
  return { budget, evicted, named, admit };
}

test("preempts a connection only if that evens out two holders", () => {
  const { admit, evicted } = budgetOf(3);
  const admitted = ["a1", "a2", "a3", "a4", "b1", "b2"].filter((name) => admit(name));
  expect(admitted).toEqual(["a1", "a2", "a3", "b1"]);
  expect(evicted).toEqual(["a3"]);
});

test("first replaces the connections that have been unused for longest", () => {
  const { admit, evicted } = budgetOf(3);
  admit("a1", { unusedSinceMs: () => 7 });
  admit("b1", { unusedSinceMs: () => 5 });
  admit("c1", { unusedSinceMs: () => Infinity });
  expect(["d1", "d2", "d3"].filter((name) => admit(name))).toEqual(["d1", "d2"]);
  expect(evicted).toEqual(["b1", "a1"]);
});

test("the reserve is bounded, evicts no client, and becomes free again", () => {
  const { budget, admit, named, evicted } = budgetOf(1);
  const operator = named("a2");
  admit("a1");
  expect(budget.admit(operator, "a", true)).toBe(true);
  expect(budget.admit(named("a3"), "a", true)).toBe(false);
  budget.release(operator);
  expect(budget.admit(named("a4"), "a", true)).toBe(true);
  expect(evicted).toEqual([]);
});

test("unauthenticated connections give way to clients, those of the busiest host first", () => {
  const { budget, admit, named, evicted } = budgetOf(2);
  for (const name of ["x1", "y1", "y2", "y3"]) budget.addUnauthenticated(named(name), name.charAt(0));
  expect(admit("a1")).toBe(true);
  expect(evicted).toEqual(["y1", "y2"]);
});
