// Fills a store with each class of keys on the command line, deletes some at random, and fills it again. It prints the
// live bytes as a fraction of the count after the last two steps. memory.test.ts runs this in a process of its own, and
// says why.
import { KvStore, OpKind } from "../../../dist/kvraft/internal.js";
import { withStamp } from "../../../dist/kvraft/stamps.js";
import { NO_LIMITS } from "../../../dist/service/internal.js";

const [count, classes] = JSON.parse(process.argv[2]);
const context = { rules: 4, limits: NO_LIMITS };
const SHARED_LEASE = 1;
const hash = (i) => Math.imul(i, 2654435761) >>> 0;
/** The text is flat and unshared, as it is when it comes from the log. */
const flat = (text) => Buffer.from(text, "latin1").toString("latin1");

function liveBytes() {
  globalThis.gc();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

function measure([keyBytes, valueBytes, kind]) {
  let store = new KvStore(0);
  const apply = (op) => store.apply(op, context);
  const keyOf = (i) => flat(hash(i).toString(16).padStart(keyBytes, "k"));
  function put(i) {
    const op = [OpKind.put, keyOf(i), flat("v".repeat(valueBytes))];
    if (kind === "ttl") {
      apply(withStamp([...op, 2 ** 50 + hash(i), 1e9], [0, i + 1, 1.8e12 + i]));
    } else {
      apply(kind === "lease" ? [...op, SHARED_LEASE] : op);
    }
  }
  /** The live bytes are those that freeing the store gives back. */
  function ratio() {
    const counted = store.bytes + store.uncountedBytes;
    const before = liveBytes();
    store = undefined;
    return (before - liveBytes()) / counted;
  }
  const steps = [
    () => Array.from({ length: count }, (_, i) => put(i)),
    () => Array.from({ length: count }, (_, i) => hash(i + 7) % 100 < 40 && apply([OpKind.delete, keyOf(i)])),
    () => Array.from({ length: 0.4 * count }, (_, i) => put(count + i)),
  ];
  return [2, 3].map((length) => {
    store = new KvStore(0);
    apply([OpKind.grant, SHARED_LEASE, 1e9]);
    for (const step of steps.slice(0, length)) step();
    return ratio();
  });
}

// The first store also allocates what later ones share.
measure(classes[0]);
console.log(JSON.stringify(classes.map(measure)));
