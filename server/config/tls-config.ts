// Reads and validates the certificates of a node's ports, or of a client.

import { createPrivateKey, type X509Certificate } from "node:crypto";

import { mustBe } from "../../runtime/index.js";
import { certificatesIn, leadsTo, namesNode, oneLine, type TransportTls } from "../../transport/index.js";
import { ConfigError } from "./error.js";
import { textOf } from "./setting-files.js";
import type { TlsConfig } from "./settings.js";

export type TlsSetting = "tls" | "etcdTls";
type Part = "ca" | "cert" | "key";

export interface ResolvedTls extends Readonly<Record<Part, string>> {
  readonly nodeName?: string | undefined;
}

/** The certificates of the port of etcd's API. */
export interface ResolvedEtcdTls extends ResolvedTls {
  /**
   * Whether `etcdTls` names a certificate authority for its clients. If not, `ca` is that of the nodes, or empty if
   * they have no TLS.
   */
  readonly hasOwnAuthority: boolean;
  /** Whether an intermediate authority in `ca` is trusted without its root, as etcd does. */
  readonly trustsIntermediates: boolean;
}

/** Reads the files of a setting. `defaultCa` is used if it names no authority. @throws naming the field. */
export function loadTls(name: TlsSetting, given: TlsConfig, defaultCa?: string): ResolvedTls {
  const read = (part: Part, fallback?: string): string => {
    const content = textOf(`${name}.${part}`, given[part], given[`${part}File`]) ?? fallback;
    if (content === undefined) throw mustBe(`${name}.${part}File`, "the path of a PEM file", undefined);
    return content;
  };
  const ca = read("ca", defaultCa);
  const cert = read("cert");
  const key = read("key");

  if (namesAuthority(given)) {
    if (!/-----BEGIN [A-Z ]*CERTIFICATE-----/.test(ca)) throw invalid(name, "ca", "must hold certificates in PEM form");
    checkPem(name, "ca", { ca });
  }
  checkPem(name, "cert", { cert });
  // The private key is checked with its certificate, which detects both an unreadable key and a mismatched one.
  checkPem(name, "key", { cert, key });
  return { ca, cert, key, ...(given.nodeName !== undefined && { nodeName: given.nodeName }) };
}

/** Reads `etcdTls`. `mainTls` is the `tls` of the node's own port. @throws naming the field. */
export function etcdTlsOf(given: TlsConfig, mainTls: ResolvedTls | undefined): ResolvedEtcdTls {
  const hasOwnAuthority = namesAuthority(given);
  const loaded = loadTls("etcdTls", given, mainTls?.ca ?? "");
  // The nodes' authority is used as on their own port. Only an authority for etcd's clients follows etcd's rule.
  const tls = { ...loaded, hasOwnAuthority, trustsIntermediates: hasOwnAuthority };
  if (hasOwnAuthority) checkSeparate(tls, mainTls);
  return tls;
}

const namesAuthority = ({ ca, caFile }: TlsConfig): boolean => ca !== undefined || caFile !== undefined;

/** Validates PEM data at once, so that the error names the setting instead of surfacing in the first handshake. */
function checkPem(name: TlsSetting, part: Part, pem: Partial<ResolvedTls>): void {
  try {
    process.getBuiltinModule("node:tls").createSecureContext(pem);
  } catch (cause) {
    const what = part === "key" ? `the private key of ${name}.cert, without a passphrase,` : "certificates";
    throw invalid(name, part, `must hold ${what} in PEM form: ${(cause as Error).message}`);
  }
}

function invalid(name: TlsSetting, part: Part, problem: string): ConfigError {
  return new ConfigError(`${name}.${part}`, `${name}.${part} (or ${name}.${part}File) ${problem}`);
}

/**
 * Checks the parts of `next` that differ from `before`, more strictly than OpenSSL, which accepts a bundle up to its
 * first damage, and a certificate of any date. @throws ConfigError
 */
export function checkRenewal(name: TlsSetting, before: TransportTls | undefined, next: ResolvedTls): void {
  // OpenSSL judges certificates by the system's clock, whatever the runtime is.
  const nowMs = Date.now();
  const isValid = ({ validFrom, validTo }: X509Certificate): boolean =>
    Date.parse(validFrom) <= nowMs && nowMs <= Date.parse(validTo);

  for (const part of ["ca", "cert"] as const) {
    if (next[part] === (before?.[part] ?? "")) continue;
    const certificates = certificatesIn(next[part]);
    const [first] = certificates;
    if (first === undefined || certificates.length < countCertificateStarts(next[part])) {
      throw invalid(name, part, `is damaged or cut off in certificate ${certificates.length + 1}; write it again`);
    }

    // One valid authority in a bundle is enough. In a chain, the first certificate is the holder's own.
    const isInDate = part === "ca" ? certificates.some(isValid) : isValid(first);
    if (isInDate) continue;
    const dates = `from ${first.validFrom} to ${first.validTo}`;
    throw invalid(name, part, `holds a certificate that is valid only ${dates}; renew it, or correct the clock`);
  }

  // OpenSSL notices a mismatch only between keys of the same type.
  if (!certificatesIn(next.cert)[0]?.checkPrivateKey(createPrivateKey(next.key))) {
    throw invalid(name, "key", `must hold the private key of ${name}.cert`);
  }
}

/** Counts the certificates that begin in PEM text, including one that is cut off in its first line. */
function countCertificateStarts(pem: string): number {
  const whole = pem.match(/-----BEGIN [A-Z\d ]*CERTIFICATE-----/g)?.length ?? 0;
  const firstLine = "-----BEGIN CERTIFICATE-----";
  const lastLine = pem.slice(pem.lastIndexOf("\n") + 1).trim();
  const isCutOff = lastLine !== "" && lastLine !== firstLine && firstLine.startsWith(lastLine);
  return isCutOff ? whole + 1 : whole;
}

/**
 * Checks that a renewed certificate still identifies its holder as node `id`.
 * @throws ConfigError if the other nodes, which have the same authorities, would refuse it
 */
export function checkRenewedIdentity(id: number, before: TransportTls, next: TransportTls): void {
  const isSigned = ({ ca, cert }: TransportTls): boolean => leadsTo(certificatesIn(ca), certificatesIn(cert));
  const isNamed = ({ cert, nodeName }: TransportTls): boolean =>
    namesNode(certificatesIn(cert)[0] as X509Certificate, String(id), nodeName);
  if (!isSigned(next) && isSigned(before)) {
    const issuer = oneLine(certificatesIn(next.cert)[0]?.issuer);
    const advice = "keep both authorities in tls.ca until every certificate is from the new one";
    throw invalid("tls", "cert", `is signed by "${issuer}", which does not lead to an authority in tls.ca; ${advice}`);
  }
  if (!isNamed(next) && isNamed(before)) {
    throw invalid("tls", "cert", `does not name node ${id}; issue a certificate with that name`);
  }
}

/**
 * @throws ConfigError if the etcd port's own authority could issue a certificate that the node's own port takes for a
 * node's. `mainTls` is the `tls` of that port.
 */
export function checkSeparate(etcd: TransportTls, mainTls: TransportTls | undefined): void {
  // Without `nodeName`, any certificate whose name is a node id counts as a node's, even that of an etcd user called
  // "1". With it, only the names that the operator has reserved for the nodes count, so the check is skipped.
  if (mainTls === undefined || mainTls.nodeName !== undefined) return;

  const nodeAuthorities = certificatesIn(mainTls.ca);
  const clientAuthorities = certificatesIn(etcd.ca);
  // A clients' authority is shared if it is one of the nodes' authorities, or has a chain up to one. That chain may
  // need an intermediate certificate that is only in the etcd port's certificate file, so that file supplies issuers
  // too.
  const issuers = [...clientAuthorities, ...certificatesIn(etcd.cert)];
  const isShared = (each: X509Certificate): boolean =>
    nodeAuthorities.some(({ publicKey }) => publicKey.equals(each.publicKey)) ||
    leadsTo(nodeAuthorities, [each, ...issuers]);
  if (!clientAuthorities.some(isShared)) return;
  const advice = "use another authority, set tls.nodeName, or leave etcdTls.caFile out to share the nodes' authority";
  throw invalid(
    "etcdTls",
    "ca",
    `shares an authority with tls.ca, so its certificates could count as nodes'; ${advice}`,
  );
}
