/** The body of `GET /version`. */
export interface Versions {
  readonly etcdserver: string;
  readonly etcdcluster: string;
  /** etcd has it from 3.6 on, like the fields of Status that came with it. */
  readonly storage?: string;
}

/** Returns what an etcd of this version, such as "3.6.9", reports. */
export function versionsOf(etcdserver: string): Versions {
  const [major, minor] = etcdserver.split(".");
  const etcdcluster = `${major}.${minor}.0`;
  return { etcdserver, etcdcluster, ...(Number(minor) >= 6 && { storage: etcdcluster }) };
}
