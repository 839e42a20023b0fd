// The jobs that record/jobs.ts stores, and that jobs.test.ts goes on with.

export const JOBS = {
  nightly: { cron: "0 3 * * *", timeZone: "Europe/Berlin" },
  /** This job has not run yet. */
  noon: { cron: "0 12 * * *", timeZone: "Europe/Berlin" },
  hourly: 3_600_000,
};

/** The time of the only run of "nightly" and "hourly", and about that of the recording. */
export const FIRST_RUN_MS = Date.parse("2027-01-10T03:00+01:00");
