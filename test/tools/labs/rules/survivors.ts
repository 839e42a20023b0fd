/** The mutants of the reference solution that pass all rule tests, by the reason why they may. */
export const SURVIVORS: Readonly<Record<string, readonly string[]>> = {};
