/** The upper bounds of the latency histogram's buckets, in milliseconds. One more bucket counts everything above. */
export const LATENCY_STEPS_MS = [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000] as const;
