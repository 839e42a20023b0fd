import { statSync } from "node:fs";
import { resolve } from "node:path";

import { Keyring, type Keys, type Logger } from "../../transport/index.js";
import { resolveKeys } from "./config.js";
import type { NodeConfig } from "./settings.js";
import { expandHome } from "./typed-files.js";

export const CREDENTIAL_SETTINGS = ["secret", "secretFile", "previousSecret", "previousSecretFile", "tls"] as const;

/** The settings that name the secrets and certificates of a node. */
export type CredentialSettings = Pick<NodeConfig, (typeof CREDENTIAL_SETTINGS)[number]>;

/** Reads the credentials that some settings name, as often as needed. */
export class CredentialFiles {
  readonly #settings: CredentialSettings;
  readonly #paths: string[] = [];
  #stamp: string;

  constructor({ secret, secretFile, previousSecret, previousSecretFile, tls }: CredentialSettings) {
    // A relative path would change its meaning if the program changes its directory.
    const noted = (path: unknown): string | undefined => {
      if (typeof path !== "string") return path as undefined;
      this.#paths.push(resolve(expandHome(path)));
      return this.#paths.at(-1);
    };
    const settings = {
      secret,
      secretFile: noted(secretFile),
      previousSecret,
      previousSecretFile: noted(previousSecretFile),
      tls: tls && { ...tls, caFile: noted(tls.caFile), certFile: noted(tls.certFile), keyFile: noted(tls.keyFile) },
    };
    this.#settings = settings as CredentialSettings;
    this.#stamp = this.#currentStamp();
  }

  /** @throws ConfigError naming the setting whose file is missing or invalid. */
  read(): Keys {
    this.#stamp = this.#currentStamp();
    return resolveKeys(this.#settings);
  }

  /** Whether a file has changed since the last `read`, also if that failed. */
  get hasChanged(): boolean {
    return this.#currentStamp() !== this.#stamp;
  }

  #currentStamp(): string {
    return this.#paths.map(stampOf).join();
  }
}

/** Follows symbolic links, because Kubernetes renews a mounted secret by replacing one. */
function stampOf(path: string): string {
  try {
    const { ino, size, ctimeMs } = statSync(path);
    return `${ino} ${size} ${ctimeMs}`;
  } catch {
    return "unreadable";
  }
}

/** Returns a client's keyring, which begins with `keys`, and takes up renewed files before each new connection. */
export function clientKeyring(keys: Keys, settings: CredentialSettings, logger: Logger): Keyring {
  const files = new CredentialFiles(settings);
  return new Keyring(keys, () => {
    try {
      return files.hasChanged ? files.read() : undefined;
    } catch (err) {
      logger.warn({ err }, "a changed secret or certificate cannot be used; keeping the old one");
      return undefined;
    }
  });
}
