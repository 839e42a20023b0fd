export const INLINED: readonly string[];
export const INLINED_IN_COMMONJS: readonly string[];
export const PROGRAMS: Readonly<Record<string, string>>;
export function entryPoints(): Record<string, string>;
