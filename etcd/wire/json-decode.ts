// Converts parsed JSON to a message, as etcd's gateway does. Names may be in camelCase, integers bare or quoted, and
// enums names or numbers. Unknown fields and nulls are ignored.

import { etcdError, EtcdError, Status } from "../errors.js";
import { Builder, integerOf, valueOf, type MessageLimits } from "./decoding.js";
import { Kind, type Field, type Message, type Type } from "./schema.js";

/** @throws EtcdError */
export function decodeJson(type: Type, json: unknown, limits: MessageLimits): Message {
  return new JsonDecoder(limits).message(type, json, "the request", 1);
}

export function invalidJson(problem: string): EtcdError {
  return new EtcdError(Status.invalidArgument, `kvraft: invalid JSON: ${problem}`);
}

function mustBe(name: string, expected: string, json: unknown): EtcdError {
  const found = Array.isArray(json) ? "an array" : typeof json === "object" && json ? "an object" : undefined;
  const shown = found ?? JSON.stringify(typeof json === "string" ? json.slice(0, 40) : json);
  return invalidJson(`${name} must be ${expected}, not ${shown}`);
}

class JsonDecoder {
  readonly #builder: Builder;
  #bytesLeft: number;

  constructor(limits: MessageLimits) {
    this.#builder = new Builder(limits);
    this.#bytesLeft = limits.bytes;
  }

  message(type: Type, json: unknown, name: string, depth: number): Message {
    if (typeof json !== "object" || json === null || Array.isArray(json)) throw mustBe(name, "an object", json);
    const message = this.#builder.create(type, depth);
    for (const key of Object.keys(json)) {
      const field = type.byName.get(key);
      const value = (json as Message)[key];
      if (field === undefined || value === null) continue;
      if (field.isRepeated && !Array.isArray(value)) throw mustBe(key, "an array", value);
      for (const item of field.isRepeated ? (value as unknown[]) : [value]) {
        this.#builder.set(type, message, field, this.#value(field, item, depth));
      }
    }
    return message;
  }

  #value(field: Field, json: unknown, depth: number): unknown {
    const { kind, name, type } = field;
    if (type !== undefined) return this.message(type, json, name, depth + 1);
    if (kind === Kind.enum) return enumOf(field, json);
    if (kind === Kind.bool) {
      if (typeof json !== "boolean") throw mustBe(name, "true or false", json);
      return json;
    }
    // The remaining kinds before `key` are the integers.
    if (kind < Kind.key) return integerOf(kind, bigintOf(field, json));
    if (typeof json !== "string") throw mustBe(name, "a string", json);
    const bytes = kind === Kind.string ? Buffer.from(json) : decodeBase64(name, json);
    if ((this.#bytesLeft -= bytes.length) < 0) throw etcdError("requestTooLarge");
    return kind === Kind.value ? valueOf(bytes) : bytes.toString(kind === Kind.key ? "latin1" : "utf8");
  }
}

function enumOf({ name, names }: Field, json: unknown): number {
  if (typeof json === "number" && (json | 0) === json) return json | 0;
  const index = names.indexOf(json as string);
  if (index < 0) throw mustBe(name, `one of ${names.join(", ")}`, json);
  return index;
}

function bigintOf({ name, kind }: Field, json: unknown): bigint {
  if (Number.isSafeInteger(json) || (typeof json === "string" && /^-?\d{1,20}$/.test(json))) {
    const value = BigInt(json as number | string);
    if (value === (kind === Kind.uid ? BigInt.asUintN(64, value) : BigInt.asIntN(64, value))) return value;
  }
  throw mustBe(name, kind === Kind.uid ? "an unsigned 64-bit integer" : "a 64-bit integer", json);
}

/**
 * Requires padding, as etcd does, which catches most keys that the caller forgot to encode. Line breaks are allowed.
 */
function decodeBase64(name: string, text: string): Buffer {
  // Node's decoder skips invalid characters, so the length of its result reveals them, except for those beyond ASCII.
  const bytes = Buffer.from(text, "base64");
  let breaks = 0;
  let padding = 0;
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    // The codes are those of line feed, carriage return and "=".
    if (code === 10 || code === 13) {
      breaks++;
    } else if (code === 61) {
      padding++;
    } else if (code > 127) {
      throw mustBe(name, "base64", text);
    }
  }
  if (padding > 2 || (text.length - breaks) * 3 !== (bytes.length + padding) * 4) throw mustBe(name, "base64", text);
  return bytes;
}
