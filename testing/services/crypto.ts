// Builds the `node:crypto` that a simulated service imports. The callback forms compute at once. Results that depend on
// OpenSSL's randomness, such as keys, are reused from the seed's first run, so that its runs stay equal.
// `crypto.subtle` is served in ../network/stand-ins.ts.

import crypto from "node:crypto";

import type { RealWork } from "../network/index.js";
import { deferred, viewOf, type Callable, type View } from "./view.js";

const RANDOM = ["generateKeyPairSync", "generateKeySync", "generatePrimeSync", "publicEncrypt", "sign"];
const HAS_SYNC_FORM = /^(argon2|checkPrime|generateKey|generateKeyPair|generatePrime|hkdf|pbkdf2|scrypt)$/;

export function cryptoView(realWork: RealWork): View {
  const repeated =
    (name: string, call: Callable): Callable =>
    (...args) =>
      realWork.repeat(name, () => call(...args));
  const sync = (name: string): Callable => {
    const call = Reflect.get(crypto, name) as Callable;
    return RANDOM.includes(name) ? repeated(name, call) : call;
  };
  const withOptionalCallback =
    (call: Callable): Callable =>
    (...args) =>
      typeof args.at(-1) === "function" ? deferred(call)(...args) : call(...args);
  const own: View = {
    sign: withOptionalCallback(sync("sign")),
    verify: withOptionalCallback(sync("verify")),
    generateKeyPair: deferred(sync("generateKeyPairSync"), (pair) => {
      const { publicKey, privateKey } = pair as crypto.KeyPairKeyObjectResult;
      return [publicKey, privateKey];
    }),
    createECDH: (curve: string) => {
      const ecdh = crypto.createECDH(curve);
      const generate = ecdh.generateKeys.bind(ecdh);
      const generateKeys = (...args: unknown[]): unknown => {
        ecdh.setPrivateKey(realWork.repeat("ECDH", () => generate() && ecdh.getPrivateKey()));
        return (ecdh.getPublicKey as Callable)(...args);
      };
      return Object.assign(ecdh, { generateKeys });
    },
    createSign: (algorithm: string) => {
      const signer = crypto.createSign(algorithm);
      return Object.assign(signer, { sign: repeated("Sign.sign", signer.sign.bind(signer) as Callable) });
    },
  };
  return viewOf(crypto, own, (name) => (HAS_SYNC_FORM.test(name) ? deferred(sync(`${name}Sync`)) : sync(name)));
}
