// Reads the names in a TLS certificate, and decides whether it belongs to a node of the cluster. Nodes and clients may
// have the same certificate authority, so only the name tells them apart.

import type { X509Certificate } from "node:crypto";

export const NODE_ID = /^\d+$/;

/** Stands for a node's id in `TransportTls.nodeName`. */
const ID = "{id}";

/** Whether a certificate is that of node `id`. See `TransportTls.nodeName`. */
export function namesNode(certificate: X509Certificate, id: string, nodeName: string | undefined): boolean {
  if (nodeName === undefined) return certificate.checkHost(id, { wildcards: false }) !== undefined;
  return hostNamesIn(certificate).includes(nodeName.replace(ID, () => id).toLowerCase());
}

/** Returns the names in a certificate that have the form of a node's id. A user's name is never all digits. */
export function nodeIdsIn(certificate: X509Certificate): string[] {
  return namesIn(certificate).filter((name) => NODE_ID.test(name));
}

/** Whether a certificate has the name of a node, whatever its id. */
export function namesAnyNode(certificate: X509Certificate, nodeName: string | undefined): boolean {
  if (nodeName === undefined) return nodeIdsIn(certificate).length > 0;
  const [before = "", after] = nodeName.toLowerCase().split(ID);
  return hostNamesIn(certificate).some((name) => {
    if (after === undefined) return name === before;
    const id = name.slice(before.length, name.length - after.length);
    return NODE_ID.test(id) && name === before + id + after;
  });
}

/**
 * Returns the names that may be a node's id. As with host names, the common name counts only if there is no alternative
 * name.
 */
function namesIn(certificate: X509Certificate): string[] {
  // `alternativeNamesIn` leaves quoted names out, which must not make the common name count.
  if (certificate.subjectAltName?.includes('"') === true) return [];
  const names = alternativeNamesIn(certificate);
  return names.length > 0 ? names : leadingCommonNameOf(certificate);
}

/** Returns the DNS names and e-mail addresses, except those with unusual characters, which no user or node has. */
export function alternativeNamesIn({ subjectAltName = "" }: X509Certificate): string[] {
  // Node writes such a name as a JSON string. It may contain a comma, and so could pass for two.
  const entries = subjectAltName.replaceAll(/"(?:[^"\\]|\\.)*"/g, '"').split(", ");
  return entries.flatMap((entry) => /^(?:DNS|email):([^"]+)$/.exec(entry)?.slice(1) ?? []);
}

/** Returns every common name. A subject from a directory often has several, as in "CN=Users, CN=web". */
export function commonNamesIn({ subject = "" }: { readonly subject?: string }): string[] {
  // Node gives undefined for an empty subject, and escapes line breaks and plus signs within a value.
  return subject.split(/\n| \+ /).flatMap((part) => (part.startsWith("CN=") ? part.slice("CN=".length) : []));
}

/** Returns the only common name that can make a certificate a node's, or none. */
function leadingCommonNameOf({ subject }: X509Certificate): string[] {
  return /^CN=(.*)$/m.exec(subject)?.slice(1) ?? [];
}

function hostNamesIn(certificate: X509Certificate): string[] {
  return [...alternativeNamesIn(certificate), ...leadingCommonNameOf(certificate)].map((name) => name.toLowerCase());
}
