import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect, type ConnectionOptions } from "node:tls";

import { scratch } from "../../harness/process/nodes.js";
import type { Issued } from "../../transport/certificates.js";

/** The three files of a `tls` setting. */
export class PemFiles {
  readonly setting: Record<"caFile" | "certFile" | "keyFile", string>;

  constructor(issued: Issued) {
    const folder = scratch();
    this.setting = {
      caFile: join(folder, "ca.crt"),
      certFile: join(folder, "tls.crt"),
      keyFile: join(folder, "tls.key"),
    };
    this.write(issued);
  }

  write(parts: Partial<Issued>): void {
    for (const [part, text] of Object.entries(parts)) {
      writeFileSync(this.setting[`${part as keyof Issued}File`], text, { mode: 0o600 });
    }
  }
}

/** A logger that keeps its lines, each with its level, message, error and details. */
export function recorder() {
  const lines: string[] = [];
  const at = (level: string) => (details: { err?: Error }, text: string) =>
    void lines.push(`${level} ${text} ${details.err?.message ?? ""} ${JSON.stringify(details)}`);
  const logger = { debug: at("debug"), info: at("info"), warn: at("warn"), error: at("error") };
  return { logger, linesWith: (text: string) => lines.filter((line) => line.includes(text)) };
}

/** Returns the common name in the certificate that a port on loopback presents. */
export function servedName(port: number, tls: ConnectionOptions): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host: "127.0.0.1", port, ...tls, checkServerIdentity: () => undefined }, () => {
      resolve(String(socket.getPeerCertificate().subject.CN));
      socket.end();
    });
    socket.on("error", reject).resume();
  });
}
