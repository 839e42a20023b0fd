// Watches the files that hold secrets and certificates, so that a node or client uses renewed ones without a restart.
//
// The files are polled. `fs.watch` would miss Kubernetes' renewal of a mounted secret, which replaces a symbolic link
// above the file.

import { statSync } from "node:fs";
import { resolve } from "node:path";

import type { Clock } from "../../runtime/index.js";
import { Keyring, type Keys, type Logger } from "../../transport/index.js";
import { resolveKeys } from "./config.js";
import type { NodeConfig, TlsConfig } from "./settings.js";
import { checkRenewal, type ResolvedTls } from "./tls-config.js";
import { expandHome } from "./typed-files.js";

export const CREDENTIAL_SETTINGS = [
  "secret",
  "secretFile",
  "previousSecret",
  "previousSecretFile",
  "tls",
  "etcdTls",
] as const;

/**
 * The settings that name the secrets and certificates of a node.
 * @interface
 */
export type CredentialSettings = Pick<NodeConfig, (typeof CREDENTIAL_SETTINGS)[number]>;

/** Picks the credentials from some settings. Paths become absolute, because the program may change its directory. */
export function credentialsIn(settings: CredentialSettings): CredentialSettings {
  const picked = CREDENTIAL_SETTINGS.map((name) => [name, withAbsolutePaths(name, settings[name])]);
  return Object.fromEntries(picked) as CredentialSettings;
}

/** A setting whose name ends in "File" is a path. `tls` and `etcdTls` have such settings inside them. */
function withAbsolutePaths(name: string, value: unknown): unknown {
  if (name.endsWith("File") && typeof value === "string" && value !== "") return resolve(expandHome(value));

  const isTls = (name === "tls" || name === "etcdTls") && typeof value === "object" && value !== null;
  if (!isTls) return value;
  const fields = Object.entries(value).map(([field, inner]) => [field, withAbsolutePaths(field, inner)]);
  return Object.fromEntries(fields);
}

export function filesOf(tls: TlsConfig | undefined): string[] {
  return [tls?.caFile, tls?.certFile, tls?.keyFile].filter((path) => path !== undefined);
}

/**
 * Calls `renew` when some files have changed. If it throws, there is one warning, and it is called again until it
 * succeeds.
 */
export class FileWatch {
  readonly #paths: readonly string[];
  readonly #renew: () => void;
  readonly #logger: Logger;
  // A stamp is a string that changes whenever one of the files does. These are the stamps at the last check, the last
  // renewal and the last warning.
  #seen = "";
  #renewed = "";
  #reported = "";

  constructor(paths: readonly string[], renew: () => void, logger: Logger) {
    this.#paths = paths;
    this.#renew = renew;
    this.#logger = logger;
  }

  /**
   * Renews only once the files have stayed the same between two checks. A tool writes a certificate and its key one
   * after the other, and a renewal in between would see a mismatched pair.
   */
  checkSettled(): void {
    const before = this.#seen;
    this.#readStamps();
    if (this.#seen === before) this.#renewIfChanged();
  }

  checkNow(): void {
    this.#readStamps();
    this.#renewIfChanged();
  }

  #readStamps(): void {
    this.#seen = this.#paths.map(stampOf).join();
  }

  #renewIfChanged(): void {
    if (this.#seen === this.#renewed) return;
    try {
      this.#renew();
      this.#renewed = this.#seen;
    } catch (err) {
      // The same files may work later: a certificate becomes valid, or the process can open files again.
      if (this.#seen === this.#reported) return;
      this.#reported = this.#seen;
      this.#logger.warn({ err }, "a changed secret or certificate cannot be used; keeping the old one");
    }
  }
}

function stampOf(path: string): string {
  try {
    const { ino, size, ctimeMs } = statSync(path);
    return `${ino} ${size} ${ctimeMs}`;
  } catch {
    return "unreadable";
  }
}

/**
 * Returns a client's keyring, which begins with `keys`. It reads renewed files before each new connection. It also
 * polls the certificates while there are connections, because those must close if their certificate authority is
 * withdrawn.
 */
export function clientKeyring(keys: Keys, settings: CredentialSettings, clock: Clock, logger: Logger): Keyring {
  const { secretFile, tls } = credentialsIn(settings);
  const keyring = new Keyring(keys);
  const renewSecret = (): void => keyring.renew({ secret: resolveKeys({ secretFile }).secret });
  const renewTls = (): void => {
    const next = resolveKeys({ tls }).tls as ResolvedTls;
    checkRenewal("tls", keyring.tls, next);
    keyring.renew({ tls: next });
  };
  const secretWatch = new FileWatch(secretFile === undefined ? [] : [secretFile], renewSecret, logger);
  const tlsWatch = new FileWatch(filesOf(tls), renewTls, logger);
  keyring.follow({
    clock,
    beforeDial: () => {
      secretWatch.checkNow();
      tlsWatch.checkNow();
    },
    poll: filesOf(tls).length === 0 ? undefined : () => tlsWatch.checkSettled(),
  });
  return keyring;
}
