/** SIGHUP arrives when the terminal or the SSH session closes, and SIGBREAK exists only on Windows. */
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK"] as const;
/** Under npx one Ctrl-C arrives twice: from the terminal, and forwarded by npx. */
const ECHO_MS = 500;

/**
 * Runs work that must remove its files if it is interrupted. A signal aborts it, and a second signal makes the process
 * exit at once.
 */
export async function interruptible<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const stop = new AbortController();
  let abortedAt: number | undefined;
  const onSignal = (name: NodeJS.Signals): void => {
    abortedAt ??= performance.now();
    if (stop.signal.aborted && performance.now() - abortedAt >= ECHO_MS) process.exit(name === "SIGINT" ? 130 : 143);
    stop.abort();
  };
  for (const name of SIGNALS) process.on(name, onSignal);
  try {
    return await work(stop.signal);
  } finally {
    for (const name of SIGNALS) process.off(name, onSignal);
  }
}
