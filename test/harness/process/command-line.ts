import { main } from "../../../tools/cli/main.js";
import { stallFreeRuntime } from "./stalls.js";

export interface Outcome {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** Runs a `kvraft` command in this process, with `input` as its standard input. */
export async function kvraft(
  args: readonly string[],
  environment: Readonly<Record<string, string>> = {},
  { input = new Uint8Array(), isTerminal = true } = {},
): Promise<Outcome> {
  const outcome = { code: 0, out: "", err: "" };
  await main(args, {
    environment,
    out: (text) => (outcome.out += text),
    outBytes: (bytes) => (outcome.out += Buffer.from(bytes).toString("latin1")),
    err: (text) => (outcome.err += text),
    input: () => Promise.resolve(input),
    isTerminal,
    runtime: stallFreeRuntime(),
    setExitCode: (code) => (outcome.code = code),
  });
  return outcome;
}
