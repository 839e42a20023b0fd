import type { Edit, Mutant } from "./mutant.js";

const mutant = (name: string, bug: string, tests: string, edit: Edit): Mutant => ({
  name,
  bug,
  edits: [edit],
  scripts: [`test/etcd/wire/${tests}.test.ts`],
  note: "the sweep opens no etcd port",
});

/** Bugs in the guards of the etcd port's protocols. */
export const etcdWireMutants: readonly Mutant[] = [
  mutant("etcd-trusts-any-certificate", "a certificate of another authority identifies its holder", "tls", [
    "etcd/wire/listener.ts",
    "if (socket.authorized) connection.certificate",
    "connection.certificate",
  ]),
  mutant("etcd-serves-web-pages", "a web page of another site can write keys through the JSON gateway", "gateway", [
    "etcd/wire/router.ts",
    "headers.origin !== undefined",
    'headers.origin === ""',
  ]),
];
