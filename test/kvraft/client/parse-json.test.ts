import { expect, test } from "vitest";

import { InvalidArgumentError, NotJsonError, parseJSON } from "../../../index.js";

test("parses an entry or a value, and returns null for an absent one", () => {
  expect([{ key: "k", value: "[1]" }, "0", null, undefined].map(parseJSON)).toEqual([[1], 0, null, null]);
});

test.each(["secret", "", new Uint8Array([49])])("refuses %j as getJSON does, without quoting it", (value) => {
  expect(() => parseJSON(value)).toThrow(NotJsonError);
  expect(() => parseJSON(value)).not.toThrow(/secret|undefined/);
  expect(() => parseJSON({ key: "users/1", value })).toThrow(/"users\/1" is not JSON/);
});

test("refuses a change in place of its entry", () => {
  expect(() => parseJSON({ type: "delete", key: "k" } as never)).toThrow(InvalidArgumentError);
});

test("says where an empty value comes from, instead of advising to replace it", () => {
  for (const source of ["", { key: "users/1", value: "" }]) {
    expect(() => parseJSON(source)).toThrow(/keysOnly or a get of an absent key/);
    expect(() => parseJSON(source)).not.toThrow(/putJSON/);
  }
});
