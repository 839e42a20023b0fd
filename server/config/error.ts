import { InvalidArgumentError, KvraftError } from "../../runtime/index.js";

/** A setting is invalid, missing or unknown. `field` names it, and the message says what is allowed. Code `CONFIG`. */
export class ConfigError extends KvraftError {
  static override kvraftName = "ConfigError";
  readonly field: string;

  constructor(field: string, message: string) {
    super("CONFIG", message);
    this.field = field;
  }
}

/**
 * Runs a validation of settings and converts its errors about a field into ConfigErrors, with `source` before the
 * message.
 */
export function withConfigErrors<T>(check: () => T, source = ""): T {
  try {
    return check();
  } catch (error) {
    if (error instanceof ConfigError) {
      throw source === "" ? error : new ConfigError(error.field, source + error.message);
    }
    if (!(error instanceof InvalidArgumentError) || error.field === undefined) throw error;
    throw new ConfigError(error.field, source + error.message);
  }
}
