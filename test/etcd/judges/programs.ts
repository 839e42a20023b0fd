import { existsSync, readdirSync, realpathSync } from "node:fs";
import { delimiter, join } from "node:path";
import { spawnSync } from "node:child_process";

/** Debian installs each major version of PostgreSQL in a directory of its own, outside the PATH. */
const POSTGRESQL = "/usr/lib/postgresql";
/** Debian's Python packages are visible only to Debian's interpreter, which need not be the first on the PATH. */
const DEBIAN_PYTHON = "/usr/bin/python3";

const apt = (packages: string): string => `apt-get install ${packages}`;
const INSTALLER = ".ci/install-judges DIR, and put DIR/bin first on the PATH";

/** The command that installs each program. */
const INSTALL = {
  bash: apt("bash"),
  curl: apt("curl"),
  etcd: INSTALLER,
  "etcd-3.4": INSTALLER,
  etcdctl: INSTALLER,
  "etcdctl-3.4": INSTALLER,
  etcdutl: INSTALLER,
  go: INSTALLER,
  jq: apt("jq"),
  "kube-apiserver": INSTALLER,
  "kube-scheduler": INSTALLER,
  kubeadm: INSTALLER,
  kubectl: INSTALLER,
  patroni: apt("patroni python3-etcd"),
  postgres: apt("postgresql"),
  psql: apt("postgresql"),
  setpriv: apt("util-linux"),
  traefik: INSTALLER,
  vault: INSTALLER,
  weed: INSTALLER,
} as const;

const missing = (what: string, install: string): Error => new Error(`${what} is missing. Install it: ${install}`);

/** Returns the path of a program, or undefined if it is not installed. */
export function findProgram(name: keyof typeof INSTALL): string | undefined {
  const versions = existsSync(POSTGRESQL) ? readdirSync(POSTGRESQL).sort((a, b) => Number(b) - Number(a)) : [];
  return [
    ...versions.map((version) => join(POSTGRESQL, version, "bin")),
    ...(process.env["PATH"] ?? "").split(delimiter),
  ]
    .map((directory) => join(directory, name))
    .find((path) => existsSync(path));
}

/** Returns the path of a program. If it is missing, the error says how to install it. */
export function program(name: keyof typeof INSTALL): string {
  const path = findProgram(name);
  if (path === undefined) throw missing(name, INSTALL[name]);
  return path;
}

/** Returns a Python interpreter that can import `module`, which Debian packages as `python3-MODULE`. */
export function pythonWith(module: string): string {
  const python = [DEBIAN_PYTHON, "python3"].find((path) => spawnSync(path, ["-c", `import ${module}`]).status === 0);
  if (python === undefined) throw missing(`Python's module ${module}`, apt(`python3-${module}`));
  return python;
}

/** Debian's Go libraries are in the same tree as its etcd, whether the packages are installed or only unpacked. */
const debianGopath = (): string => join(realpathSync(program("etcd")), "../../share/gocode");

/** Returns the directory of etcd's sources. */
export function etcdSources(): string {
  const directory = join(debianGopath(), "src/go.etcd.io/etcd");
  if (!existsSync(join(directory, "client/v3"))) throw missing(directory, INSTALLER);
  return directory;
}

/** Unoptimized code compiles much faster. `.ci/install-judges` fills Go's build cache with the same flags. */
const GOFLAGS = "'-gcflags=all=-N -l -dwarf=false' -ldflags=-w";

/** Returns the variables that make Go compile against etcd's sources, offline and without a C compiler. */
export function goVariables(...gopathsBefore: readonly string[]): Record<string, string> {
  const gopaths = [...gopathsBefore, debianGopath()];
  return { GO111MODULE: "off", GOFLAGS, CGO_ENABLED: "0", GOPATH: gopaths.join(delimiter) };
}
