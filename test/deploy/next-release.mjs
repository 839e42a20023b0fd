// Preloaded into every node and command, so that the installed package stands for a release with one more cluster
// version. Otherwise it would have no version to upgrade to. A process has no setting for that, so each runtime, and
// the options with which a backup is replayed, inherit it.
const NEXT_VERSION = 7;

for (const key of [Symbol.for("kvraft.key.newestClusterVersion"), "newestClusterVersion"]) {
  Reflect.defineProperty(Object.prototype, key, { value: NEXT_VERSION, writable: true });
}
