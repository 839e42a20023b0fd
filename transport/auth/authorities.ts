// Parses PEM bundles, and checks that a TLS certificate's chain leads to a trusted certificate authority (CA).
//
// OpenSSL verifies a chain during the handshake, and only then. This file answers the later question of whether an open
// connection still has an authority behind it. It compares signatures, because a new authority often has the name of
// the old one.

import { X509Certificate } from "node:crypto";
import type { TLSSocket } from "node:tls";

/** @inline */
export type Pem = string | Buffer | (string | Buffer)[];

/** A certificate, followed by the intermediate ones that came with it. It is empty without TLS. */
export type Chain = readonly X509Certificate[];

const CERTIFICATE = /-----BEGIN [A-Z\d ]*CERTIFICATE-----[^-]*-----END [A-Z\d ]*CERTIFICATE-----/g;
/** The remote side chooses the chain, and the search for a path is quadratic in its length. */
const MAX_CHAIN_LENGTH = 10;
/** OpenSSL's trust settings in DER, as `openssl x509 -addtrust clientAuth` appends them to a certificate. */
const TRUSTED_FOR_CLIENTS = Buffer.from("300c300a06082b06010505070302", "hex");

/** Returns the certificates in PEM data. As in OpenSSL, the first damaged one ends the list. */
export function certificatesIn(pem: Pem): X509Certificate[] {
  const certificates: X509Certificate[] = [];
  for (const [block] of [pem].flat().join("\n").matchAll(CERTIFICATE)) {
    try {
      certificates.push(new X509Certificate(block));
    } catch {
      break;
    }
  }
  return certificates;
}

/**
 * Returns the certificates that the remote side has presented. Call it once for a socket, because Node 20 returns them
 * only once.
 */
export function chainOf(socket: object): Chain {
  const chain: X509Certificate[] = [];
  let next = (socket as Partial<TLSSocket>).getPeerX509Certificate?.();
  for (; next !== undefined && chain.length < MAX_CHAIN_LENGTH; next = next.issuerCertificate) chain.push(next);
  return chain;
}

/**
 * Returns a bundle in which OpenSSL takes each authority as a trust anchor for clients, also an intermediate one.
 * Node's option `allowPartialTrustChain` would do the same, but its servers do not pass that on.
 */
export function asTrustAnchors(pem: Pem): string[] {
  return certificatesIn(pem).map((certificate) => {
    if (isRoot(certificate)) return certificate.toString();
    const base64 = Buffer.concat([certificate.raw, TRUSTED_FOR_CLIENTS]).toString("base64");
    const lines = base64.replaceAll(/.{1,64}/g, "$&\n");
    return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----\n`;
  });
}

const isRoot = ({ subject, issuer }: X509Certificate): boolean => subject === issuer;

/**
 * Whether signatures lead from the first certificate of `chain` to a root among `authorities`, or to any of them if
 * `needsRoot` is false. Dates are not checked.
 */
export function leadsTo(authorities: readonly X509Certificate[], chain: Chain, { needsRoot = true } = {}): boolean {
  const issuers = [...authorities, ...chain.slice(1).filter(({ ca }) => ca)];
  // A set also iterates over the elements that are added meanwhile.
  const reached = new Set(chain.slice(0, 1));
  for (const certificate of reached) {
    if ((!needsRoot || isRoot(certificate)) && isAmong(authorities, certificate)) return true;
    for (const issuer of issuers) {
      if (!reached.has(issuer) && certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey)) {
        reached.add(issuer);
      }
    }
  }
  return false;
}

export function isAmong(certificates: readonly X509Certificate[], { raw }: X509Certificate): boolean {
  return certificates.some((each) => each.raw.equals(raw));
}

/**
 * Puts a distinguished name on one line. Node gives undefined for an empty one, which cert-manager issues by default.
 */
export const oneLine = (name: string | undefined): string => name?.replaceAll("\n", ", ") ?? "";
