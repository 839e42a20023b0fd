// Creates the TLS certificates for the benchmark `etcd --tls`.

import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { LOOPBACK } from "../../../tools/launcher/index.js";

export interface TlsFiles {
  readonly caFile: string;
  readonly certFile: string;
  readonly keyFile: string;
}

const NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"];

/**
 * Creates an authority in `directory` with openssl. Returns a function that issues a certificate for a name and for
 * loopback.
 */
export function authorityIn(directory: string): (name: string) => TlsFiles {
  const openssl = (...args: string[]): void => void execFileSync("openssl", args, { cwd: directory, stdio: "pipe" });
  openssl("req", "-x509", ...NEW_KEY, "-subj", "/CN=benchmark", "-keyout", "ca.key", "-out", "ca.pem");
  return (name) => {
    const certFile = join(directory, `${name}.pem`);
    const keyFile = join(directory, `${name}.key`);
    writeFileSync(join(directory, "names"), `subjectAltName=DNS:${name},IP:${LOOPBACK}\n`);
    openssl("req", ...NEW_KEY, "-subj", `/CN=${name}`, "-keyout", keyFile, "-out", "request");
    const signer = ["-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial"];
    openssl("x509", "-req", "-in", "request", ...signer, "-extfile", "names", "-out", certFile);
    return { caFile: join(directory, "ca.pem"), certFile, keyFile };
  };
}
