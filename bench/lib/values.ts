// The values that the benchmarks write.

/** The counter starts here so that it always has the same number of digits. */
let count = 1_000_000_000;

/**
 * Returns a function that makes a new value of `bytes` bytes at each call. SQLite skips the write and its sync if a
 * put stores the same bytes again, so a constant value would not measure a write.
 */
export function newValues(bytes: number): () => string {
  const padding = "v".repeat(bytes - String(count).length);
  return () => `${count++}${padding}`;
}
