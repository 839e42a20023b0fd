// The names in a certificate, and which certificates count as nodes'.

import type { X509Certificate } from "node:crypto";

export const NODE_ID = /^\d+$/;

/** Stands for a node's id in `TransportTls.nodeName`. */
const ID = "{id}";

/** Whether a certificate is that of node `id`. See `TransportTls.nodeName`. */
export function namesNode(certificate: X509Certificate, id: string, nodeName: string | undefined): boolean {
  if (nodeName === undefined) return certificate.checkHost(id, { wildcards: false }) !== undefined;
  return hostNamesIn(certificate).includes(nodeName.replace(ID, () => id).toLowerCase());
}

/** Whether a certificate is that of some node. A user's name is never all digits. */
export function namesAnyNode(certificate: X509Certificate, nodeName: string | undefined): boolean {
  if (nodeName === undefined) return namesIn(certificate).some((name) => NODE_ID.test(name));
  const [before = "", after] = nodeName.toLowerCase().split(ID);
  return hostNamesIn(certificate).some((name) => {
    if (after === undefined) return name === before;
    const id = name.slice(before.length, name.length - after.length);
    return NODE_ID.test(id) && name === before + id + after;
  });
}

/** Returns the names in a certificate. As with host names, the common name counts only if there is no alternative name. */
export function namesIn(certificate: X509Certificate): string[] {
  const names = alternativeNamesIn(certificate);
  if (names === null) return [];
  const common = commonNameOf(certificate);
  return names.length > 0 || common === undefined ? names : [common];
}

/** Returns the DNS names and e-mail addresses, or null if they are ambiguous. */
export function alternativeNamesIn({ subjectAltName = "" }: X509Certificate): string[] | null {
  // Node quotes a name that contains a comma. Such a name could pass for two, so none of the names is trusted.
  if (subjectAltName.includes('"')) return null;
  return Array.from(subjectAltName.matchAll(/(?:^|, )(?:DNS|email):([^,]+)/g), ([, name]) => name as string);
}

export function commonNameOf({ subject }: X509Certificate): string | undefined {
  const [, name] = /^CN=(.*)$/m.exec(subject) ?? [];
  return name;
}

function hostNamesIn(certificate: X509Certificate): string[] {
  const names = [...(alternativeNamesIn(certificate) ?? []), commonNameOf(certificate) ?? []];
  return names.flat().map((name) => name.toLowerCase());
}
