// The data of the fake Redis, and the common commands for keys, strings, hashes, sets and lists.

export const OK = { status: "OK" };

/** An error that the client gets as its reply. */
export class ReplyError extends Error {}

/** This error fails the seed. A service might catch an error reply, and the test would then prove nothing. */
export function unsupported(what) {
  return new Error(`the fake Redis lacks ${what.toUpperCase()}; add it to your copy of redis-commands.mjs`);
}

const databases = Array.from({ length: 16 }, () => ({
  /** Each entry has a `value`, which is a String, Map, Set or Array, and the time `expiresAt`. */
  entries: new Map(),
  /** The number of changes of each key, for WATCH. */
  versions: new Map(),
}));
let { entries, versions } = databases[0];

/** Makes the following commands act on the database with this index. */
export function useDatabase(index) {
  if (databases[index] === undefined) throw new ReplyError("ERR DB index is out of range");
  ({ entries, versions } = databases[index]);
}

function store(key, entry) {
  versions.set(key, (versions.get(key) ?? 0) + 1);
  if (entry === undefined) {
    entries.delete(key);
  } else {
    entries.set(key, entry);
  }
}

function find(key) {
  if (entries.get(key)?.expiresAt <= Date.now()) store(key, undefined);
  return entries.get(key);
}

export function versionOf(database, key) {
  useDatabase(database);
  find(key);
  return versions.get(key);
}

function read(key, Type) {
  const value = find(key)?.value;
  if (value === undefined) return Type === String ? null : new Type();
  if (value.constructor === Type) return value;
  throw new ReplyError("WRONGTYPE Operation against a key holding the wrong kind of value");
}

function write(key, value, expiresAt = find(key)?.expiresAt ?? Infinity) {
  const isEmptyCollection = typeof value !== "string" && sizeOf(value) === 0;
  store(key, isEmptyCollection ? undefined : { value, expiresAt });
}

const sizeOf = (collection) => collection.size ?? collection.length;

/** Lets `change` add or remove elements, and returns its result. */
function resize(key, Type, change) {
  const collection = read(key, Type);
  const before = sizeOf(collection);
  const result = change(collection);
  if (sizeOf(collection) !== before) write(key, collection);
  return result;
}

function integer(text) {
  if (!/^-?\d+$/.test(text)) throw new ReplyError("ERR value is not an integer or out of range");
  if (!Number.isSafeInteger(Number(text))) throw unsupported("64-bit integers");
  return Number(text);
}

const count = (items, test) => items.filter(test).length;
const pairsOf = (words) => words.flatMap((word, i) => (i % 2 === 0 ? [[word, words[i + 1]]] : []));

function set(key, value, ...words) {
  const flags = new Set();
  let expiresAt = Infinity;
  while (words.length > 0) {
    const option = words.shift().toUpperCase();
    if (option === "EX") {
      expiresAt = Date.now() + 1000 * integer(words.shift());
    } else if (option === "PX") {
      expiresAt = Date.now() + integer(words.shift());
    } else if (["NX", "XX", "GET", "KEEPTTL"].includes(option)) {
      flags.add(option);
    } else {
      throw unsupported(`SET ${option}`);
    }
  }
  if (expiresAt <= Date.now()) throw new ReplyError("ERR invalid expire time in 'set' command");
  const isRefused = flags.has(find(key) ? "NX" : "XX");
  const status = isRefused ? null : OK;
  const reply = flags.has("GET") ? read(key, String) : status;
  if (!isRefused) write(key, value, flags.has("KEEPTTL") ? undefined : expiresAt);
  return reply;
}

function increment(key, amount) {
  const sum = integer(read(key, String) ?? "0") + amount;
  write(key, String(sum));
  return sum;
}

function expire(key, ms, [condition] = []) {
  if (condition !== undefined) throw unsupported(`EXPIRE ${condition}`);
  const entry = find(key);
  if (entry) write(key, entry.value, Date.now() + ms);
  return entry ? 1 : 0;
}

function timeToLive(key, unitMs) {
  const entry = find(key);
  if (!entry) return -2;
  return entry.expiresAt === Infinity ? -1 : Math.round((entry.expiresAt - Date.now()) / unitMs);
}

function hset(key, ...words) {
  const before = read(key, Map);
  const after = new Map([...before, ...pairsOf(words)]);
  write(key, after);
  return after.size - before.size;
}

function pop(key, [limit], take) {
  if (limit === undefined || !find(key)) return resize(key, Array, take);
  return resize(key, Array, (list) => Array.from({ length: Math.min(integer(limit), list.length) }, () => take(list)));
}

export const COMMANDS = {
  // After this reply, a client falls back to RESP2.
  hello: () => new ReplyError("NOPROTO unsupported protocol version"),
  auth: () => OK,
  select(index) {
    useDatabase(integer(index));
    return OK;
  },
  info: () => "loading:0\r\n",
  ping: (...words) => words[0] ?? { status: "PONG" },
  client(subcommand) {
    if (/^(setinfo|setname|maint_notifications)$/i.test(subcommand)) return OK;
    throw unsupported(`CLIENT ${subcommand}`);
  },

  del: (...keys) => count(keys, (key) => expire(key, 0)),
  exists: (...keys) => count(keys, find),
  expire: (key, seconds, ...options) => expire(key, 1000 * integer(seconds), options),
  pexpire: (key, ms, ...options) => expire(key, integer(ms), options),
  ttl: (key) => timeToLive(key, 1000),
  pttl: (key) => timeToLive(key, 1),

  get: (key) => read(key, String),
  mget: (...keys) => keys.map((key) => (typeof find(key)?.value === "string" ? read(key, String) : null)),
  set,
  setex: (key, seconds, value) => set(key, value, "EX", seconds),
  setnx: (key, value) => (set(key, value, "NX") ? 1 : 0),
  incr: (key) => increment(key, 1),
  decr: (key) => increment(key, -1),
  incrby: (key, amount) => increment(key, integer(amount)),
  decrby: (key, amount) => increment(key, -integer(amount)),

  hset,
  hget: (key, field) => read(key, Map).get(field),
  hgetall: (key) => [...read(key, Map)].flat(),
  hdel: (key, ...fields) => resize(key, Map, (hash) => count(fields, (field) => hash.delete(field))),
  hincrby(key, field, amount) {
    const sum = integer(read(key, Map).get(field) ?? "0") + integer(amount);
    hset(key, field, String(sum));
    return sum;
  },

  sadd: (key, ...members) => resize(key, Set, (all) => count(members, (each) => !all.has(each) && all.add(each))),
  srem: (key, ...members) => resize(key, Set, (all) => count(members, (each) => all.delete(each))),
  smembers: (key) => [...read(key, Set)],
  sismember: (key, member) => Number(read(key, Set).has(member)),
  scard: (key) => read(key, Set).size,

  lpush: (key, ...values) => resize(key, Array, (list) => list.unshift(...values.reverse())),
  rpush: (key, ...values) => resize(key, Array, (list) => list.push(...values)),
  lpop: (key, ...options) => pop(key, options, (list) => list.shift()),
  rpop: (key, ...options) => pop(key, options, (list) => list.pop()),
  llen: (key) => read(key, Array).length,
  lrange: (key, first, last) => read(key, Array).slice(integer(first), last === "-1" ? undefined : integer(last) + 1),
};
