// etcd's v3 API for a node. Load this module only with `import()`, so that a node without the port pays nothing for it.

export type { AuthHost } from "./auth.js";
export type { HostMember } from "./cluster.js";
export { openFront, type Front, type FrontOptions } from "./front.js";
export { SnapshotWriter } from "./snapshot/write-snapshot.js";
export { EtcdDatabase, type Rebase } from "./snapshot/read-database.js";
export { EtcdFileError } from "./snapshot/read-file.js";
export { nearestRights, type NearestRights } from "./snapshot/read-rights.js";
