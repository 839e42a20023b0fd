/**
 * Begins a benchmark. With `--help`, it prints `help` and exits. Otherwise it makes a signal end the process through
 * `process.exit`, so that the exit handlers stop the nodes.
 */
export function beginBenchmark(options: { readonly help?: boolean | undefined }, help: string): void {
  if (options.help) {
    console.log(help);
    process.exit();
  }
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => process.exit(130));
}
