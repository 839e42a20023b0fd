// Bundles of certificates, and the chains that lead to an authority.
//
// OpenSSL verifies a chain during the handshake, and only then. This file answers the later question of whether an open connection
// still has an authority behind it. It compares signatures, because a new authority often has the name of the old one.

import { X509Certificate } from "node:crypto";
import { TLSSocket } from "node:tls";

export type Pem = string | Buffer | (string | Buffer)[];

/** A certificate, followed by the intermediate ones that came with it. It is empty without TLS. */
export type Chain = readonly X509Certificate[];

const CERTIFICATE = /-----BEGIN [A-Z\d ]*CERTIFICATE-----[^-]*-----END [A-Z\d ]*CERTIFICATE-----/g;
/** The remote side chooses the chain, and the search for a path is quadratic in its length. */
const MAX_CHAIN_LENGTH = 10;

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

/** Returns the certificates that the remote side has presented. Call it once for a socket, because Node 20 hands them over. */
export function chainOf(socket: object): Chain {
  const chain: X509Certificate[] = [];
  let next = socket instanceof TLSSocket ? socket.getPeerX509Certificate() : undefined;
  for (; next !== undefined && chain.length < MAX_CHAIN_LENGTH; next = next.issuerCertificate) chain.push(next);
  return chain;
}

/** Whether signatures lead from the first certificate of `chain` to a root among `authorities`. Dates are not checked. */
export function leadsTo(authorities: readonly X509Certificate[], chain: Chain): boolean {
  const issuers = [...authorities, ...chain.slice(1).filter(({ ca }) => ca)];
  // A set also iterates over the elements that are added meanwhile.
  const reached = new Set(chain.slice(0, 1));
  for (const certificate of reached) {
    if (certificate.subject === certificate.issuer && isAmong(authorities, certificate)) return true;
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

/** Puts a distinguished name on one line. Node gives undefined for an empty one, which cert-manager issues by default. */
export const oneLine = (name: string | undefined): string => name?.replaceAll("\n", ", ") ?? "";
