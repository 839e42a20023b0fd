// Tells whether an attempt to connect has found the server's address vacant, which suggests that its process has died.
// Only the crash hint uses this (server/node/peers/crash-hints.ts), so the errors have no field for it.

/**
 * A port without a process refuses. A proxy in front of it accepts the connection, and then hangs up or resets it
 * before the server's challenge.
 */
export type Vacancy = "refused" | "hung up";

const vacancies = new WeakMap<Error, Vacancy>();

export function noteVacancy(error: Error, vacancy: Vacancy | undefined): void {
  if (vacancy === undefined) {
    vacancies.delete(error);
  } else {
    vacancies.set(error, vacancy);
  }
}

/** Returns what this error, or one that has caused it, says about the address. */
export function vacancyOf(error: unknown): Vacancy | undefined {
  return error instanceof Error ? (vacancies.get(error) ?? vacancyOf(error.cause)) : undefined;
}

export function vacancyOfSocketError(error: NodeJS.ErrnoException & { errors?: Error[] }): Vacancy | undefined {
  // A user's sockets may have tried several addresses.
  const codes = [error, ...(error.errors ?? [])].map((each) => (each as NodeJS.ErrnoException).code);
  if (codes.includes("ECONNREFUSED")) return "refused";
  return codes.includes("ECONNRESET") || codes.includes("EPIPE") ? "hung up" : undefined;
}
