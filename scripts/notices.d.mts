export const NOTICES_FILE: string;
export function licensesOf(chunk: { readonly moduleIds: readonly string[] }): string;
export function noticesOf(moduleIds: readonly string[]): string;
export const SBOM_FILE: string;
export function sbomOf(moduleIds: readonly string[]): string;
