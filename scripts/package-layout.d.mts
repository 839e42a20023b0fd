export const INLINED: readonly string[];
export function vendorFile(specifier: string): string;
export function entryPoints(): Record<string, string>;
export function conditionsOf(name: string, module: string): object;
export function withVendorImports(path: string, code: string): string;
