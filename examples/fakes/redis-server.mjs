// Serves the commands of redis-commands.mjs over RESP2, and adds transactions and publish/subscribe.
// All strings are Latin-1, so that a character is a byte and binary values survive.
import { createServer } from "node:net";

import { COMMANDS, OK, ReplyError, unsupported, useDatabase, versionOf } from "./redis-commands.mjs";

const connections = new Set();

function encode(reply) {
  if (reply === null || reply === undefined) return "$-1\r\n";
  if (typeof reply === "number") return `:${reply}\r\n`;
  if (typeof reply === "string") return `$${reply.length}\r\n${reply}\r\n`;
  if (Array.isArray(reply)) return `*${reply.length}\r\n${reply.map(encode).join("")}`;
  return reply instanceof ReplyError ? `-${reply.message}\r\n` : `+${reply.status}\r\n`;
}

/** Returns the words of the first command and the text after it, or undefined if the command is incomplete. */
function decode(text) {
  const header = /[*$](\d+)\r\n/y;
  const count = header.exec(text);
  if (count === null) return undefined;
  const words = [];
  while (words.length < Number(count[1])) {
    const length = header.exec(text);
    if (length === null) return undefined;
    const end = header.lastIndex + Number(length[1]);
    if (end + 2 > text.length) return undefined;
    words.push(text.slice(header.lastIndex, end));
    header.lastIndex = end + 2;
  }
  return { words, rest: text.slice(header.lastIndex) };
}

function publish(channel, message) {
  const subscribers = [...connections].filter(({ channels }) => channels.has(channel));
  for (const subscriber of subscribers) subscriber.send(["message", channel, message]);
  return subscribers.length;
}

function execute(name, args) {
  const command = name === "publish" ? publish : COMMANDS[name];
  if (command === undefined) throw unsupported(name);
  if (args.length < command.length) return new ReplyError(`ERR wrong number of arguments for '${name}' command`);
  try {
    return command(...args);
  } catch (error) {
    if (error instanceof ReplyError) return error;
    throw error;
  }
}

class Connection {
  channels = new Set();
  #socket;
  #database = 0;
  #unread = "";
  #watched = [];
  /** The commands since MULTI, or undefined outside a transaction. */
  #queued;

  constructor(socket) {
    this.#socket = socket;
  }

  send(reply) {
    if (this.#socket.writable) this.#socket.write(encode(reply), "latin1");
  }

  receive(chunk) {
    this.#unread += chunk.toString("latin1");
    for (let command = decode(this.#unread); command !== undefined; command = decode(this.#unread)) {
      this.#unread = command.rest;
      const [name, ...args] = command.words;
      this.#handle(name.toLowerCase(), args);
    }
  }

  #handle(name, args) {
    const database = this.#database;
    switch (name) {
      case "watch":
        this.#watched.push(...args.map((key) => ({ database, key, version: versionOf(database, key) })));
        return this.send(OK);
      case "unwatch":
        this.#watched = [];
        return this.send(OK);
      case "multi":
        if (this.#queued) return this.send(new ReplyError("ERR MULTI calls can not be nested"));
        this.#queued = [];
        return this.send(OK);
      case "exec":
      case "discard":
        return this.send(this.#endTransaction(name));
      case "subscribe":
        for (const channel of args) this.send([name, channel, this.channels.add(channel).size]);
        return;
      case "unsubscribe":
        return this.#unsubscribe(args.length > 0 ? args : [...this.channels]);
      case "quit":
        this.send(OK);
        return this.#socket.end();
      default:
        if (!this.#queued) return this.send(this.#execute(name, args));
        this.#queued.push(() => this.#execute(name, args));
        return this.send({ status: "QUEUED" });
    }
  }

  #execute(name, args) {
    useDatabase(this.#database);
    const reply = execute(name, args);
    if (name === "select" && reply === OK) this.#database = Number(args[0]);
    return reply;
  }

  #endTransaction(name) {
    const queued = this.#queued;
    if (!queued) return new ReplyError(`ERR ${name.toUpperCase()} without MULTI`);
    this.#queued = undefined;
    const hasConflict = this.#watched
      .splice(0)
      .some(({ database, key, version }) => versionOf(database, key) !== version);
    if (name === "discard") return OK;
    return hasConflict ? null : queued.map((run) => run());
  }

  #unsubscribe(channels) {
    for (const channel of channels.length > 0 ? channels : [null]) {
      this.channels.delete(channel);
      this.send(["unsubscribe", channel, this.channels.size]);
    }
  }
}

createServer((socket) => {
  const connection = new Connection(socket);
  connections.add(connection);
  socket.on("data", (chunk) => connection.receive(chunk));
  socket.on("error", (error) => console.log(`a connection has broken: ${error.message}`));
  socket.on("close", () => connections.delete(connection));
}).listen(6379);
