// The kinds of credentials that protect a node's ports, by the names of their settings.

export const CREDENTIAL_KINDS = ["secret", "tls", "etcdTls"] as const;
export type CredentialKind = (typeof CREDENTIAL_KINDS)[number];

/** Returns the kinds that a node's resolved settings have. */
export function credentialKindsOf(config: Readonly<Partial<Record<CredentialKind, unknown>>>): CredentialKind[] {
  return CREDENTIAL_KINDS.filter((kind) => config[kind] !== undefined);
}
