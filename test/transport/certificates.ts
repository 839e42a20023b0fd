import { createHash, generateKeyPairSync, sign } from "node:crypto";
import type { KeyObject } from "node:crypto";
import { isIP } from "node:net";

// Just enough DER (X.690) and X.509 (RFC 5280) for certificates that live as long as a test: no key is kept in the
// tree.

function der(tag: number, ...parts: (Buffer | number[])[]): Buffer {
  const content = Buffer.concat(parts.map((part) => Buffer.from(part)));
  const { length } = content;
  const head =
    length < 128 ? [tag, length] : length < 256 ? [tag, 0x81, length] : [tag, 0x82, length >> 8, length & 255];
  return Buffer.concat([Buffer.from(head), content]);
}

const sequence = (...parts: Buffer[]): Buffer => der(0x30, ...parts);
const oid = (...bytes: number[]): Buffer => der(0x06, bytes);
const TRUE = der(0x01, [0xff]);
const ECDSA_WITH_SHA256 = sequence(oid(0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x02));
const COMMON_NAME = oid(0x55, 0x04, 0x03);
const ORGANIZATION = oid(0x55, 0x04, 0x0a);
const EXTENDED_KEY_USAGE = oid(0x55, 0x1d, 0x25);
const USAGES = { server: oid(0x2b, 6, 1, 5, 5, 7, 3, 1), client: oid(0x2b, 6, 1, 5, 5, 7, 3, 2) };
const SUBJECT_ALT_NAME = oid(0x55, 0x1d, 0x11);
const SUBJECT_KEY_ID = oid(0x55, 0x1d, 0x0e);
const AUTHORITY_KEY_ID = oid(0x55, 0x1d, 0x23);
const BASIC_CONSTRAINTS = oid(0x55, 0x1d, 0x13);
/** Read here, because a simulation forbids the system's clock. */
const NOW_MS = Date.now();
const DAY_MS = 86_400_000;

const timeOf = (days: number): Buffer =>
  der(0x17, Buffer.from(new Date(NOW_MS + days * DAY_MS).toISOString().replace(/^\d\d|[-T:]|\.\d+/g, "")));

function nameOf({ commonName, organization, moreCommonNames = [] }: Profile): Buffer {
  const part = (type: Buffer, ...texts: (string | undefined)[]): Buffer[] => {
    const values = texts.flatMap((text) => (text === undefined ? [] : sequence(type, der(0x0c, Buffer.from(text)))));
    return values.length === 0 ? [] : [der(0x31, ...values)];
  };
  return sequence(
    ...part(ORGANIZATION, organization),
    ...part(COMMON_NAME, commonName),
    ...part(COMMON_NAME, ...moreCommonNames),
  );
}

function alternativeName(name: string): Buffer {
  return isIP(name) === 4 ? der(0x87, name.split(".").map(Number)) : der(0x82, Buffer.from(name));
}

/** No line may be empty, not even where the last one is full. */
const lines = (base64: string): string[] => base64.match(/.{1,64}/g) ?? [];

const pem = (bytes: Buffer): string =>
  ["-----BEGIN CERTIFICATE-----", ...lines(bytes.toString("base64")), "-----END CERTIFICATE-----", ""].join("\n");

export interface Profile {
  readonly commonName?: string;
  /** They follow `commonName` in the subject, as the values of one relative distinguished name. */
  readonly moreCommonNames?: readonly string[];
  readonly organization?: string;
  /** The alternative names. */
  readonly names?: readonly string[];
  /** The only use that the certificate allows. */
  readonly usage?: keyof typeof USAGES;
  /** The first and the last day of its validity, counted from now. */
  readonly days?: readonly [from: number, to: number];
  /** Makes an RSA key in PKCS#1 form, as kubeadm and cert-manager do. */
  readonly isRsa?: boolean;
}

export type Issued = Record<"ca" | "cert" | "key", string>;

/** A certificate authority that lives in memory. With a `parent`, it is an intermediate one. */
export class Authority {
  readonly #name: string;
  readonly #key: KeyObject;
  /** OpenSSL needs this to tell two authorities of the same name apart. */
  readonly #keyId: Buffer;
  readonly #parent: Authority | undefined;
  readonly certificate: string;
  #serial = 1;

  constructor(name: string, { parent, ...profile }: { parent?: Authority } & Pick<Profile, "days"> = {}) {
    this.#name = name;
    this.#parent = parent;
    const { privateKey, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    this.#key = privateKey;
    const isAuthority = sequence(BASIC_CONSTRAINTS, TRUE, der(0x04, sequence(TRUE)));
    this.#keyId = createHash("sha1")
      .update(publicKey.export({ type: "spki", format: "der" }))
      .digest();
    const keyId = sequence(SUBJECT_KEY_ID, der(0x04, der(0x04, this.#keyId)));
    this.certificate = (parent ?? this).#sign({ ...profile, commonName: name }, publicKey, [isAuthority, keyId]);
  }

  /** What a node or client of these names needs. */
  issue(...names: [string, ...string[]]): Issued {
    return this.issueFor({ commonName: names[0], names });
  }

  issueFor(profile: Profile): Issued {
    const { names = [], usage, isRsa = false } = profile;
    const { privateKey, publicKey } = isRsa
      ? generateKeyPairSync("rsa", { modulusLength: 2048 })
      : generateKeyPairSync("ec", { namedCurve: "P-256" });
    const extensions = [sequence(BASIC_CONSTRAINTS, der(0x04, sequence()))];
    if (names.length > 0) {
      extensions.push(sequence(SUBJECT_ALT_NAME, der(0x04, sequence(...names.map(alternativeName)))));
    }
    if (usage !== undefined) extensions.push(sequence(EXTENDED_KEY_USAGE, der(0x04, sequence(USAGES[usage]))));
    const key = privateKey.export({ type: isRsa ? "pkcs1" : "pkcs8", format: "pem" }) as string;
    const cert = this.#sign(profile, publicKey, extensions);
    if (this.#parent === undefined) return { ca: this.certificate, cert, key };
    return { ca: this.#parent.certificate, cert: cert + this.certificate, key };
  }

  #sign(profile: Profile, publicKey: KeyObject, extensions: Buffer[]): string {
    const { days = [-365, 3650] } = profile;
    const body = sequence(
      der(0xa0, der(0x02, [2])),
      der(0x02, [this.#serial++]),
      ECDSA_WITH_SHA256,
      nameOf({ commonName: this.#name }),
      sequence(...days.map(timeOf)),
      nameOf(profile),
      publicKey.export({ type: "spki", format: "der" }),
      der(0xa3, sequence(...extensions, sequence(AUTHORITY_KEY_ID, der(0x04, sequence(der(0x80, this.#keyId)))))),
    );
    return pem(sequence(body, ECDSA_WITH_SHA256, der(0x03, [0], sign("sha256", body, this.#key))));
  }
}
