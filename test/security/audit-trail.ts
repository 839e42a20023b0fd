import type { Logger } from "../../server/index.js";

interface Line {
  readonly audit?: boolean;
  readonly user?: string;
  readonly address?: string;
  readonly text: string;
}

/** Returns a logger that keeps the audit lines. */
export function auditTrail() {
  const lines: Line[] = [];
  const note = (details: Omit<Line, "text">, text: string): void => {
    if (details.audit === true) lines.push({ ...details, text });
  };
  const logger: Logger = { debug: note, info: note, warn: note, error: note };
  return {
    logger,
    lines,
    of: (name: string): string[] => lines.flatMap(({ user, text }) => (user === name ? text : [])),
    clear: (): void => void lines.splice(0),
  };
}
