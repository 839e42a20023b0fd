// Empty stand-ins, in the visualizer's page, for the simulator's guard against real time, randomness and I/O.

/**
 * The page needs no determinism guard. It simulates only kvraft's own code, which the tests run under the guard in
 * Node.
 */
export function installGuard(): void {}
export function uninstallGuard(): void {}
export function fenceOffRealWorld(): void {}
export function keepGuard(): void {}
export function installStubsEarly(): void {}
export const runningScopes = (): null => null;
export function intercept(): void {}
export const HARMLESS_SIGNALS = new Set<string>();
export const callingFiles = (): string[] => [];
