import { DEFAULT_ENGINE, ENGINE_NAMES, type EngineName } from "../../../server/config/settings.js";

/** `FULL_SOAK=1` runs the soak tests at their full size, as CI does. `npm test` runs the first part of the same cases. */
export const isFullSoak = process.env["FULL_SOAK"] === "1";

/** The number of cases for a soak test: `full` with `FULL_SOAK=1`, otherwise a quarter of it. */
export const soakCount = (full: number): number => (isFullSoak ? full : Math.ceil(full / 4));

/** The engines for a test whose load is heavy: both with `FULL_SOAK=1`, otherwise the default one. */
export const SOAK_ENGINES: readonly EngineName[] = isFullSoak ? ENGINE_NAMES : [DEFAULT_ENGINE];
