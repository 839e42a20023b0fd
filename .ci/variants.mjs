// Usage: variants.mjs STEP VARIANT...
// Prints the variants that TEST_SEED picks for a step, one a line. It needs a Node that runs TypeScript.

import { pick } from "../test/harness/runner/pick.ts";

const [step, ...variants] = process.argv.slice(2);
console.log(pick(Number(process.env.TEST_SEED), variants, (variant) => `${step} ${variant}`).join("\n"));
