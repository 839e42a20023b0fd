// Interprets the arguments of the simulated `fetch` (fetch.ts) as Node does, and refuses the requests that Node refuses
// to send.

type Body = Buffer | ReadableStream | null;

/** The "bad ports" of the Fetch standard, which belong to other protocols. */
const BAD_PORTS = new Set([
  1, 7, 9, 11, 13, 15, 17, 19, 20, 21, 22, 23, 25, 37, 42, 43, 53, 69, 77, 79, 87, 95, 101, 102, 103, 104, 109, 110,
  111, 113, 115, 117, 119, 123, 135, 137, 139, 143, 161, 179, 389, 427, 465, 512, 513, 514, 515, 526, 530, 531, 532,
  540, 548, 554, 556, 563, 587, 601, 636, 989, 990, 993, 995, 1719, 1720, 1723, 2049, 3659, 4045, 4190, 5060, 5061,
  6000, 6566, 6665, 6666, 6667, 6668, 6669, 6679, 6697, 10080,
]);
const HOP_BY_HOP_HEADERS = ["keep-alive", "transfer-encoding", "upgrade"];

/** Returns a view of the options. A copy would lose inherited ones, such as all those of a Request. */
export function withoutSignal(init: RequestInit | undefined): RequestInit {
  return new Proxy({}, { get: (_, name) => (name === "signal" ? null : Reflect.get(init ?? {}, name)) });
}

/** Returns the stream of a request that was made from one, and otherwise the bytes. It may change the content type. */
export async function bodyOf(request: Request, init: RequestInit | undefined, headers: Headers): Promise<Body> {
  if (request.body === null || Symbol.asyncIterator in Object(init?.body)) return request.body;
  const whole = init?.body ? request : unlessStreamed(request);
  return whole === undefined ? request.body : withSeededBoundary(Buffer.from(await whole.arrayBuffer()), headers);
}

/** A Request reveals that it was made from a stream only by refusing the mode "no-cors". */
function unlessStreamed(request: Request): Request | undefined {
  try {
    return new Request(request, { method: "POST", mode: "no-cors", signal: null });
  } catch {
    return undefined;
  }
}

/** Node may have taken the boundary of a form from the real random source. */
function withSeededBoundary(body: Buffer, headers: Headers): Buffer {
  const type = headers.get("content-type") ?? "";
  const [boundary] = /formdata-undici-\d+/.exec(type) ?? [];
  if (boundary === undefined) return body;
  const seeded = `formdata-${crypto.randomUUID()}`;
  headers.set("content-type", type.replace(boundary, seeded));
  return Buffer.from(body.toString("latin1").replaceAll(boundary, seeded), "latin1");
}

/** Returns the cause with which Node's fetch would fail instead of sending the request, if there is one. */
export function refusalOf(url: URL, headers: Headers, body: Body): Error | undefined {
  if (BAD_PORTS.has(Number(url.port))) return new Error("bad port");
  const hopByHop = HOP_BY_HOP_HEADERS.find((name) => headers.has(name));
  if (hopByHop !== undefined) return invalidHeader(hopByHop);
  if (headers.has("expect")) return undiciError("NotSupportedError", "NOT_SUPPORTED", "expect header not supported");
  const length = declaredLength(headers);
  if (Number.isNaN(length)) return invalidHeader("content-length");
  return Buffer.isBuffer(body) && length !== undefined && length !== body.length ? lengthMismatch() : undefined;
}

/** Yields the chunks of a body, and throws if they do not add up to its content-length. */
export async function* checkedChunks(body: ReadableStream, headers: Headers): AsyncGenerator<Uint8Array> {
  const length = declaredLength(headers);
  let bytes = 0;
  for await (const chunk of body) {
    bytes += Buffer.byteLength(chunk);
    if (bytes > (length ?? Infinity)) throw lengthMismatch();
    yield chunk;
  }
  if (bytes < (length ?? 0)) throw lengthMismatch();
}

function declaredLength(headers: Headers): number | undefined {
  const text = headers.get("content-length");
  return text === null ? undefined : Number.parseInt(text, 10);
}

function invalidHeader(name: string): Error {
  return undiciError("InvalidArgumentError", "INVALID_ARG", `invalid ${name} header`);
}

function lengthMismatch(): Error {
  const message = "Request body length does not match content-length header";
  return undiciError("RequestContentLengthMismatchError", "REQ_CONTENT_LENGTH_MISMATCH", message);
}

function undiciError(name: string, code: string, message: string): Error {
  return Object.assign(new Error(message), { name, code: `UND_ERR_${code}` });
}
