// Tells whether an attempt to connect has found the server's address vacant, which suggests that its process has died.
// The port then refuses, or a proxy in front of it accepts the connection and hangs up. Only the crash hint uses this
// (server/peers/crash-hints.ts), so the errors themselves stay as they are.

const vacancies = new WeakSet<Error>();

export function noteVacancy(error: Error): void {
  vacancies.add(error);
}

/** Whether this error, or one that has caused it, comes from a vacant address. */
export function isVacancy(error: unknown): boolean {
  return error instanceof Error && (vacancies.has(error) || isVacancy(error.cause));
}

/** Whether a socket's error means that the other side has refused or reset the connection. */
export function isRefusalOrReset(error: NodeJS.ErrnoException & { errors?: Error[] }): boolean {
  // A user's sockets may have tried several addresses.
  if (Array.isArray(error.errors)) return error.errors.some(isRefusalOrReset);
  return error.code === "ECONNREFUSED" || error.code === "ECONNRESET" || error.code === "EPIPE";
}
