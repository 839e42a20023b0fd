// Seeded random numbers, with which a simulation replays from its seed. Each component forks its own named stream, so
// its draws do not change the numbers of another.

import { InvalidArgumentError } from "./errors.js";
import type { Random, Runtime } from "./types.js";

/** The standard start value of an FNV hash. */
const FNV_OFFSET_BASIS = 0x811c9dc5;

/** 32-bit FNV-1a over the UTF-16 units of `text`, started from `seed`. */
export function hashString(text: string, seed = FNV_OFFSET_BASIS): number {
  let hash = seed;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return hash >>> 0;
}

/** splitmix32: spreads a seed over the state words, so that neighbouring seeds share nothing. */
function splitmix32(state: number): () => number {
  let a = state;
  return () => {
    a = (a + 0x9e3779b9) | 0;
    let t = a ^ (a >>> 16);
    t = Math.imul(t, 0x21f0aaad);
    t ^= t >>> 15;
    t = Math.imul(t, 0x735a2d97);
    return (t ^ (t >>> 15)) >>> 0;
  };
}

/**
 * The sfc32 generator (Chris Doty-Humphrey, PractRand). It is implemented here and not in a dependency, because a seed
 * in a bug report must replay forever. `seed` is any safe integer, and `path` is the hash of the fork names that lead
 * to this stream.
 */
export class SeededRandom implements Random {
  readonly #seed: number;
  readonly #path: number;
  /** How often each name has been forked. It is allocated lazily, because most streams are never forked. */
  #forks: Map<string, number> | null = null;
  #a: number;
  #b: number;
  #c: number;
  #counter = 1;

  constructor(seed: number, path = 0) {
    if (!Number.isSafeInteger(seed)) throw new InvalidArgumentError(`seed must be a safe integer, not ${String(seed)}`);
    this.#seed = seed;
    this.#path = path;

    // Fold both halves of the seed and the path into 32 bits. The multipliers are those of MurmurHash3's finalizer.
    const low = seed | 0;
    const high = Math.floor(seed / 2 ** 32) | 0;
    const mix = splitmix32(low ^ Math.imul(high, 0x85ebca6b) ^ Math.imul(path, 0xc2b2ae35));
    this.#a = mix();
    // Different seeds and paths can fold into the same 32 bits. `high` and `path` keep their states apart.
    this.#b = mix() ^ high;
    this.#c = mix() ^ path;

    // Discard the first outputs, to mix the state words with each other.
    for (let i = 0; i < 12; i++) this.#uint32();
  }

  #uint32(): number {
    const t = (((this.#a + this.#b) | 0) + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = (this.#c << 21) | (this.#c >>> 11);
    this.#c = (this.#c + t) | 0;
    return t >>> 0;
  }

  next(): number {
    // 27 high bits and 26 low bits make the 53 bits of a double.
    const high = this.#uint32() >>> 5;
    const low = this.#uint32() >>> 6;
    return (high * 0x4000000 + low) / 2 ** 53;
  }

  int(lo: number, hi: number): number {
    if (!(Number.isSafeInteger(lo) && Number.isSafeInteger(hi) && lo <= hi)) {
      throw new InvalidArgumentError(`int(lo, hi) needs integers with lo <= hi, not ${lo} and ${hi}`);
    }
    return lo + Math.floor(this.next() * (hi - lo + 1));
  }

  fork(name: string): Random {
    this.#forks ??= new Map();
    const times = this.#forks.get(name) ?? 0;
    this.#forks.set(name, times + 1);
    // The root's path is 0, so its children's hashes begin at the standard start value.
    const childPath = hashString(`${name}#${times}`, this.#path ^ FNV_OFFSET_BASIS);
    return new SeededRandom(this.#seed, childPath);
  }
}

/** Returns an independent random stream for `name`, even if `random` does not implement `fork`. */
export function forkRandom(random: Random, name: string): Random {
  return random.fork?.(name) ?? new SeededRandom(random.int(0, 2 ** 48), hashString(name));
}

/** Returns cryptographically random bytes, for secrets and unique names. In a simulation they derive from the seed. */
export function randomBytes(runtime: Runtime, count: number): Uint8Array {
  if (runtime.randomBytes !== undefined) return runtime.randomBytes(count);
  const random = forkRandom(runtime.random, "bytes");
  return Uint8Array.from({ length: count }, () => random.int(0, 255));
}
