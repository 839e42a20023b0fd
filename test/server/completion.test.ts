import { expect, test } from "vitest";

import { kvraft } from "../harness/process/command-line.js";

test("zsh and fish get every command too", async () => {
  for (const shell of ["zsh", "fish"]) {
    const { code, out } = await kvraft(["completion", shell]);
    expect(code).toBe(0);
    for (const name of ["sweep", "rm", "completion", "engine"]) expect(out).toContain(name);
  }
  expect(await kvraft(["completion", "tcsh"])).toMatchObject({
    code: 2,
    err: "kvraft: there is no completion for tcsh; known are bash, zsh, fish [INVALID_ARGUMENT]\n",
  });
});
