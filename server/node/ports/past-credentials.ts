// Keeps a node from opening a port without the credentials that it had at its last start, which node.json records. The
// users and their rights are in the data, but only a secret or TLS enforces them. So one forgotten flag would open
// every key. A backup does not say which kind its cluster had, so a node that is restored with restricted users takes
// either.

import { DiskFullError } from "../../../storage/index.js";
import { ConfigError } from "../../config/error.js";
import { credentialKindsOf, type CredentialKind } from "../../config/credential-kinds.js";
import type { NodeParts } from "../parts.js";

const SETTINGS: Readonly<Record<CredentialKind, string>> = {
  secret: "secretFile (--secret-file)",
  tls: "tls (--tls-cert-file and the others)",
  etcdTls: "etcdTls",
};

type Parts = Pick<NodeParts, "config" | "identity" | "logger">;

/** Whether the settings neither have this kind of credentials, nor drop it on purpose. */
function isOmitted(kind: CredentialKind, { config }: Parts): boolean {
  return config[kind] === undefined && config.dropCredentials?.includes(kind) !== true;
}

const omitted = (parts: Parts): CredentialKind[] => parts.identity.credentials.filter((kind) => isOmitted(kind, parts));

/** Call it before a port opens. @throws ConfigError if the node lacks credentials that it has had. */
export function checkPastCredentials(parts: Parts): void {
  const { config, identity } = parts;
  // If the setting could stay beside the credential, it would later excuse that credential's loss.
  const kept = credentialKindsOf(config).find((kind) => config.dropCredentials?.includes(kind));
  if (kept !== undefined) {
    throw new ConfigError(
      "dropCredentials",
      `dropCredentials names ${kept}, which is still set; remove one of the two`,
    );
  }

  if (identity.awaitsCredentials && isOmitted("secret", parts) && isOmitted("tls", parts)) {
    throw new ConfigError(
      "secret",
      `${identity.directory} was restored with users whose rights are restricted, and only a secret or TLS enforces that; ` +
        `set ${SETTINGS.secret} or ${SETTINGS.tls}. ` +
        "To open every key to every caller, start this node once with --drop-credentials secret",
    );
  }

  const missing = omitted(parts).filter((kind) => kind !== "etcdTls" || config.etcd !== undefined);
  const [first] = missing;
  if (first === undefined) return;
  const toDrop = [...(config.dropCredentials ?? []), ...missing].join(",");
  throw new ConfigError(
    first,
    `${identity.directory} was served with ${missing.join(" and ")}, so this node opens no port without; ` +
      `set ${missing.map((kind) => SETTINGS[kind]).join(" and ")} again. ` +
      `To give up that protection, start this node once with --drop-credentials ${toDrop}`,
  );
}

/** Call it once the ports are open, so that a start that fails drops nothing. @throws DiskFailedError */
export async function recordCredentials(parts: Parts): Promise<void> {
  const { config, identity, logger } = parts;
  // `etcdTls` stays recorded while the node runs without an etcd port.
  const kinds = [...credentialKindsOf(config), ...omitted(parts)];
  if (!identity.awaitsCredentials && String(kinds) === String(identity.credentials)) return;
  try {
    await identity.recordCredentials(kinds);
  } catch (err) {
    // A node with a full disk must still start, so that keys can be deleted.
    if (!(err instanceof DiskFullError)) throw err;
    logger.warn({ err }, "the disk is full, so this node records its kinds of credentials only at its next start");
  }
}
