import { visible } from "../../runtime/index.js";
import type { LogLevel } from "../../server/config/settings.js";
import { isAuditLine, type Logger } from "../../transport/index.js";

/** The numeric log levels of pino. */
const LEVELS = { debug: 20, info: 30, warn: 40, error: 50, silent: 100 } as const satisfies Record<LogLevel, number>;

/**
 * Returns a logger that writes one JSON line per message at `minLevel` or above, and audit lines at any level. It uses
 * pino's format, for `pino-pretty`.
 */
export function jsonLogger(minLevel: LogLevel, bindings: object, write: (line: string) => void): Logger {
  const at = (level: Exclude<LogLevel, "silent">): Logger["info"] => {
    const isHidden = LEVELS[level] < LEVELS[minLevel];
    return (details, message) => {
      if (isHidden && !isAuditLine(details)) return;
      const line = { level: LEVELS[level], time: Date.now(), ...bindings, ...details, msg: message };
      write(visible(`${JSON.stringify(line, plainErrors)}\n`));
    };
  };
  return { debug: at("debug"), info: at("info"), warn: at("warn"), error: at("error") };
}

function plainErrors(_key: string, value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  if (!(value instanceof Error)) return value;
  const { name, message, cause } = value;
  const { code } = value as { code?: unknown };
  return { type: name, message, ...(code !== undefined && { code }), ...(cause !== undefined && { cause }) };
}
