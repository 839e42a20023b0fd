// Serves PGlite over Postgres's wire protocol. postgres.mjs starts it, and provides its settings.
//
// PGlite has one session, which the connections share as under a pooler in transaction mode: a connection owns it from
// its first message until it is idle again. So transactions never overlap.
import { createServer } from "node:net";

import { PGlite, protocol } from "@electric-sql/pglite";
import { options, sql } from "fake-postgres-settings";

const SSL_REQUEST = 80877103;
const CANCEL_REQUEST = 80877102;
/** A message begins with one byte for its type, and four for its length. */
const HEADER_BYTES = 5;
const READY_AND_IDLE = Buffer.from("Z\0\0\0\x05I");
const LISTEN_COMPLETE = Buffer.from("C\0\0\0\x0bLISTEN\0");
const ADVISORY_LOCK = /\bpg_(try_)?advisory_(xact_)?lock(_shared)?"?\s*\(/i;

const NO_OVERLAP =
  "the fake Postgres made a connection wait for another's transaction, because it runs one at a time. So a missing " +
  "FOR UPDATE passes, and a transaction that awaits a second connection, as with pool.query, hangs. " +
  "Test those on a real server";
const SHARED_LOCKS =
  "the fake Postgres grants every advisory lock, because all connections share one session. So correct code that " +
  "relies on one, such as a migration, may fail. Run it in one program only, or test it on a real server";

const warned = new Set();

/** The simulator passes a warning of this type on to the test, and shows it in a failure's report. */
function warnOnce(message) {
  if (!warned.has(message)) process.emitWarning(message, "SimulationWarning");
  warned.add(message);
}

const { serialize } = protocol;
const database = await PGlite.create(options);
const execute = (message) => Buffer.from(database.execProtocolRawSync(message));
const greeting = execute(serialize.startup({ user: "postgres", database: "postgres" }));
await database.exec(sql);
// A function or a trigger of the schema may take the lock later.
if (ADVISORY_LOCK.test(sql)) warnOnce(SHARED_LOCKS);

let lastTurn = Promise.resolve();
let connections = 0;
let waiters = 0;
let isInTransaction = false;

/** Waits for the session, and resolves to the function that releases it. */
function acquireSession() {
  const previous = lastTurn;
  let release;
  lastTurn = new Promise((resolve) => (release = resolve));
  if (isInTransaction) warnOnce(NO_OVERLAP);
  waiters++;
  return previous.then(() => {
    waiters--;
    return release;
  });
}

/** Answers the handshake, and then yields whole messages until the connection ends or breaks. */
async function* messagesOf(socket) {
  let bytes = Buffer.alloc(0);
  // The messages of the handshake have no type.
  let typeBytes = 0;
  try {
    for await (const chunk of socket) {
      bytes = Buffer.concat([bytes, chunk]);
      while (bytes.length >= HEADER_BYTES && bytes.length >= typeBytes + bytes.readUInt32BE(typeBytes)) {
        const message = bytes.subarray(0, typeBytes + bytes.readUInt32BE(typeBytes));
        bytes = bytes.subarray(message.length);
        if (typeBytes > 0) {
          yield message;
        } else if (message.readUInt32BE(4) === CANCEL_REQUEST) {
          return;
        } else if (message.readUInt32BE(4) === SSL_REQUEST) {
          socket.write("N");
        } else {
          socket.write(greeting);
          typeBytes = 1;
        }
      }
    }
  } catch (error) {
    console.log(`a connection has broken: ${error.message}`);
  }
}

const letterAt = (message, offset) => String.fromCharCode(message[offset]);

/** Returns the offset of a prepared statement's name in Parse, Bind, Describe or Close. */
function statementOffset(message) {
  const type = letterAt(message, 0);
  if (type === "P") return HEADER_BYTES;
  if (type === "B") return message.indexOf(0, HEADER_BYTES) + 1;
  return "DC".includes(type) && letterAt(message, HEADER_BYTES) === "S" ? HEADER_BYTES + 1 : undefined;
}

/** Without a prefix, the prepared statements of two connections would collide. */
function prefixStatement(message, prefix) {
  const offset = statementOffset(message);
  if (offset === undefined || message[offset] === 0) return message;
  const renamed = Buffer.concat([message.subarray(0, offset), prefix, message.subarray(offset)]);
  renamed.writeUInt32BE(renamed.length - 1, 1);
  return renamed;
}

async function serve(socket) {
  const prefix = Buffer.from(`${++connections}:`);
  const replies = [];
  let release;
  for await (const message of messagesOf(socket)) {
    const type = letterAt(message, 0);
    if (type === "X") break;
    if ("QP".includes(type) && ADVISORY_LOCK.test(message.toString())) warnOnce(SHARED_LOCKS);
    release ??= await acquireSession();
    replies.push(execute(prefixStatement(message, prefix)));
    // Only Query, Sync and Flush ask for the replies.
    if (!"QSH".includes(type)) continue;
    const reply = Buffer.concat(replies.splice(0));
    if (reply.includes(LISTEN_COMPLETE)) throw new Error("the fake Postgres lacks LISTEN; test that on a real server");
    if (socket.writable) socket.write(reply);
    // After Flush, as with a cursor, an implicit transaction stays open.
    isInTransaction = !reply.subarray(-READY_AND_IDLE.length).equals(READY_AND_IDLE);
    if (isInTransaction && waiters > 0) warnOnce(NO_OVERLAP);
    if (!isInTransaction) {
      release();
      release = undefined;
    }
  }
  if (release === undefined) return;
  // Sync alone would commit a statement outside a transaction. After an error, Postgres ignores all that precedes Sync.
  for (const message of [serialize.query("ROLLBACK"), serialize.sync(), serialize.query("ROLLBACK")]) execute(message);
  isInTransaction = false;
  release();
}

createServer(serve).listen(5432);
