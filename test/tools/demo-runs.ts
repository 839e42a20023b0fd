import { parseOptions, type DemoOptions } from "../../tools/demo/options.js";
import { runDemo } from "../../tools/demo/run.js";
import { parseScript } from "../../tools/visualizer/index.js";
import { TRANSIENT_FAULTS } from "../../tools/sweep/index.js";
import { FakeOutside } from "../harness/process/fake-outside.js";

export const ESC = "\x1b";

const fast: DemoOptions = {
  seed: 1,
  servers: 5,
  clients: 5,
  seconds: 30,
  faults: TRANSIENT_FAULTS,
  fast: true,
  keys: [],
};

export async function play(
  options: Partial<DemoOptions>,
  outside = new FakeOutside(false),
): Promise<FakeOutside & { code: number }> {
  const code = await runDemo({ ...fast, ...options }, outside);
  return Object.assign(outside, { code });
}

export const STORY = "examples/scripts/lost-reply.txt";

export const optionsOf = (...args: string[]) => parseOptions(["--script", ...args], () => 0.5);
export const parse = (text: string) => parseScript(Buffer.from(text));
export const playText = (text: string) => play({ script: { ...parse(text), file: "script.txt" } });
