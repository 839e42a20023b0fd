import { isAuditLine, type Logger } from "../../../transport/index.js";

interface Pino extends Logger {
  child(bindings: object, options: { readonly level: string }): Logger;
  readonly levels: { readonly values: Readonly<Record<string, number>> };
}

function isPino(logger: Partial<Pino>): logger is Pino {
  return typeof logger.child === "function" && logger.levels?.values?.["info"] !== undefined;
}

/**
 * Exempts audit lines from the level of a pino logger, by sending them through a child with its own level. Other
 * loggers have no common way to do that, and are returned as they are.
 */
export function auditingAtAnyLevel(logger: Logger): Logger {
  if (!isPino(logger)) return logger;
  const audit = logger.child({}, { level: "info" });
  const at =
    (level: keyof Logger): Logger["info"] =>
    (details, message) =>
      (isAuditLine(details) ? audit : logger)[level](details, message);
  return { debug: at("debug"), info: at("info"), warn: at("warn"), error: at("error") };
}
