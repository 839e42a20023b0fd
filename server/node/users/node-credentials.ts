// A node's secrets and certificates, and their replacement while it runs.
//
// Certificate files take effect by themselves. Secret files wait for `reload`, because a rolling change of the nodes'
// secret alters two files, and a node that read only one of them would drop the secret that the others still use.
//
// A node has up to two ports with TLS. The native port serves kvraft's own protocol, and has the setting `tls`. The
// etcd port has `etcdTls`. It trusts either a certificate authority of its own (`hasOwnAuthority`) or that of the
// native port.

import type { X509Certificate } from "node:crypto";
import { isDeepStrictEqual } from "node:util";

import { formatTimeOfDay, type Clock } from "../../../runtime/index.js";
import { certificatesIn, Keyring, oneLine, type Logger, type TransportTls } from "../../../transport/index.js";
import { resolveKeys, type ResolvedNode } from "../../config/config.js";
import { credentialsIn, filesOf, FileWatch, type CredentialSettings } from "../../config/credential-files.js";
import { ConfigError, withConfigErrors } from "../../config/error.js";
import { checkRenewal, checkSeparate, checkRenewedIdentity, etcdTlsOf, loadTls } from "../../config/tls-config.js";
import type { ResolvedEtcdTls, ResolvedTls, TlsSetting } from "../../config/tls-config.js";

const DAY_MS = 86_400_000;
/**
 * A node warns this long before a certificate expires. A short-lived certificate is renewed late, so the warning also
 * waits for the last tenth of its lifetime.
 */
const WARNING_MS = 14 * DAY_MS;
const WARNING_FRACTION = 1 / 10;
export const EXPIRY_CHECK_MS = 3_600_000;
const FINGERPRINT_DIGITS = 16;

/** A certificate in use, and the time that it has left. */
export interface Expiry {
  /** The setting that holds it, such as "tls.ca". */
  readonly setting: string;
  readonly subject: string;
  /**
   * The start of its SHA-256 fingerprint. Subjects and serial numbers repeat between an authority and its successor.
   */
  readonly fingerprint: string;
  /** Negative once it has expired. */
  readonly daysLeft: number;
}

export class NodeCredentials {
  readonly keyring: Keyring;
  /** Holds the certificate and the authorities of the etcd port. Without `etcdTls` it is `keyring`. */
  readonly etcdKeyring: Keyring;
  readonly #config: ResolvedNode;
  readonly #clock: Clock;
  readonly #logger: Logger;
  #settings: CredentialSettings = {};

  constructor(config: ResolvedNode, settings: CredentialSettings, clock: Clock, logger: Logger) {
    this.keyring = new Keyring(config, String(config.myid));
    this.etcdKeyring = config.etcdTls === undefined ? this.keyring : new Keyring({ tls: config.etcdTls });
    this.#config = config;
    this.#clock = clock;
    this.#logger = logger;
    this.#adoptAndWatch(credentialsIn(settings));
    for (const setting of ["tls", "etcdTls"] as const) {
      try {
        if (config[setting] !== undefined) checkRenewal(setting, undefined, config[setting]);
      } catch (err) {
        // A running node would refuse these files and keep its present ones. At a start it has none, so it only warns.
        // It takes up better files as soon as they are written.
        logger.warn({ err }, "the node starts with a certificate that may not work");
      }
    }
    this.logExpiries();
  }

  /**
   * Reads everything again, from other settings if they are given. @throws ConfigError, after which nothing has
   * changed.
   */
  reload(given?: CredentialSettings): void {
    const settings = given === undefined ? this.#settings : credentialsIn(given);
    const { etcdTls, ...keys } = resolveKeys(settings);

    const before = this.#config.etcdTls;
    const isTlsToggled = (etcdTls === undefined) !== (before === undefined);
    const isAuthorityToggled = etcdTls?.hasOwnAuthority !== before?.hasOwnAuthority;
    if (isTlsToggled || isAuthorityToggled) {
      throw new ConfigError("etcdTls", "etcdTls or its ca cannot be turned on or off while the node runs; restart it");
    }
    if (keys.tls !== undefined) this.#checkNative(keys.tls);
    if (etcdTls !== undefined) checkRenewal("etcdTls", this.etcdKeyring.tls, etcdTls);

    withConfigErrors(() => this.keyring.update(keys));
    if (etcdTls !== undefined) this.etcdKeyring.update({ tls: etcdTls });
    if (!isDeepStrictEqual(settings, this.#settings)) this.#adoptAndWatch(settings);
  }

  /** Lists the node's own certificates, their intermediate ones, and the authorities. */
  expiries(): Expiry[] {
    return this.#certificates().map(([setting, { subject, fingerprint256, validTo }]) => ({
      setting,
      subject: oneLine(subject),
      fingerprint: fingerprint256.replaceAll(":", "").slice(0, FINGERPRINT_DIGITS),
      daysLeft: (Date.parse(validTo) - Date.now()) / DAY_MS,
    }));
  }

  /** Returns a message for each certificate in use that has expired, or soon will. */
  expiryWarnings(): string[] {
    return this.#certificates().flatMap(([setting, { subject, validFrom, validTo }]) => {
      const endMs = Date.parse(validTo);
      const leftMs = endMs - Date.now();
      if (leftMs > Math.min(WARNING_MS, (endMs - Date.parse(validFrom)) * WARNING_FRACTION)) return [];
      const when = `${leftMs < 0 ? "has expired" : "expires"} on ${formatTimeOfDay(endMs)}`;
      return `the certificate "${oneLine(subject)}" in ${setting} ${when}; renew it, or remove it from its bundle`;
    });
  }

  logExpiries(): void {
    for (const warning of this.expiryWarnings()) this.#logger.warn({}, warning);
  }

  #certificates(): (readonly [setting: string, certificate: X509Certificate])[] {
    const { etcdTls } = this.#config;
    const inUse = {
      "tls.cert": this.keyring.tls?.cert,
      "tls.ca": this.keyring.tls?.ca,
      "etcdTls.cert": etcdTls && this.etcdKeyring.tls?.cert,
      "etcdTls.ca": etcdTls?.hasOwnAuthority === true ? this.etcdKeyring.tls?.ca : undefined,
    };
    return Object.entries(inUse).flatMap(([setting, pem = ""]) =>
      certificatesIn(pem).map((certificate) => [setting, certificate] as const),
    );
  }

  /**
   * Makes these the current settings, and polls their certificate files for changes. Each port has its own watch, so
   * that a damaged file holds up only one port.
   */
  #adoptAndWatch(settings: CredentialSettings): void {
    this.#settings = settings;
    const { tls, etcdTls } = settings;
    const watches: FileWatch[] = [];
    const watch = (paths: string[], renew: () => void): void => {
      if (paths.length > 0) watches.push(new FileWatch(paths, renew, this.#logger));
    };
    if (tls !== undefined) watch(filesOf(tls), () => this.#renewNative(loadTls("tls", tls)));
    if (etcdTls !== undefined) {
      watch(filesOf(etcdTls), () => this.#renewEtcd(etcdTlsOf(etcdTls, this.keyring.tls as ResolvedTls | undefined)));
    }
    const poll = (): void => watches.forEach((each) => each.checkSettled());
    // The keyring calls `poll` from here on, in place of that of the previous settings.
    this.keyring.follow({ clock: this.#clock, poll: watches.length === 0 ? undefined : poll });
  }

  #checkNative(next: ResolvedTls): void {
    const before = this.keyring.tls;
    if (before === undefined) return;
    checkRenewal("tls", before, next);
    // The peers must still accept the new certificate as this node's.
    checkRenewedIdentity(this.#config.myid, before, next);
  }

  #renewNative(next: ResolvedTls): void {
    const { etcdTls } = this.#config;
    const etcdPortTls = this.etcdKeyring.tls as TransportTls;
    this.#checkNative(next);
    // If the etcd port has its own authority, that authority must not be able to issue a node's certificate.
    if (etcdTls?.hasOwnAuthority === true) checkSeparate(etcdPortTls, next);

    this.#renew("tls", this.keyring, next);
    // If the etcd port borrows the native port's authority, it gets the new one too. Without `etcdTls`, both ports
    // share one keyring, and nothing is left to do.
    if (etcdTls?.hasOwnAuthority === false) this.etcdKeyring.renew({ tls: { ...etcdPortTls, ca: next.ca } });
  }

  #renewEtcd(next: ResolvedEtcdTls): void {
    checkRenewal("etcdTls", this.etcdKeyring.tls, next);
    this.#renew("etcdTls", this.etcdKeyring, next);
  }

  #renew(setting: TlsSetting, keyring: Keyring, tls: ResolvedTls): void {
    if (isDeepStrictEqual(keyring.tls, tls)) return;
    keyring.renew({ tls });
    this.#logger.info({ setting }, "renewed certificate files are in use");
  }
}
