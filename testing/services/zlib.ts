// Builds the `node:zlib` that a simulated service imports. Each stream hands its chunks to a real one, which works
// while virtual time stands still.

import { Duplex, Transform, type TransformCallback } from "node:stream";
import zlib from "node:zlib";

import { callbackIn, type RealWork } from "../network/index.js";
import { deferred, viewOf, type Callable, type View } from "./view.js";

type RealStream = zlib.Gzip & zlib.ZlibReset & zlib.ZlibParams;
type Step = (stream: RealStream, done: (error?: unknown) => void) => void;

export class ZlibStream extends Transform {
  readonly #realWork: RealWork;
  readonly #create: () => RealStream;
  /** A call such as `flush` must keep its place among the writes, so it travels as an empty chunk. */
  readonly #steps = new WeakMap<Buffer, Step>();
  #real: RealStream | undefined;
  #output: Buffer[] = [];
  #onError: (error: unknown) => void = () => {};

  /** `format` is the name of Node's class, such as "Gzip". */
  constructor(realWork: RealWork, format: string, options?: object) {
    super();
    this.#realWork = realWork;
    this.#create = () => (Reflect.get(zlib, `create${format}`) as Callable)(options) as RealStream;
  }

  get bytesWritten(): number {
    return this.#real?.bytesWritten ?? 0;
  }

  flush(...args: unknown[]): void {
    const [kind] = args;
    const step: Step = (real, done) => (typeof kind === "number" ? real.flush(kind, done) : real.flush(done));
    this.#enqueue(step, callbackIn(args));
  }

  params(level: number, strategy: number, callback?: () => void): void {
    this.#enqueue((real, done) => real.params(level, strategy, done), callback);
  }

  reset(): void {
    this.#enqueue((real, done) => done(real.reset()), undefined);
  }

  close(callback?: () => void): void {
    if (callback !== undefined) this.once("close", callback);
    this.destroy();
  }

  override _transform(chunk: Buffer, _encoding: string, callback: TransformCallback): void {
    this.#run(this.#steps.get(chunk) ?? ((real, done) => real.write(chunk, done)), callback);
  }

  override _flush(callback: TransformCallback): void {
    this.#run((real, done) => (real.readableEnded ? done() : real.once("end", done).end()), callback);
  }

  #enqueue(step: Step, callback: (() => void) | undefined): void {
    if (this.writableEnded || this.destroyed) {
      if (callback !== undefined) process.nextTick(callback);
      return;
    }
    const marker = Buffer.alloc(0);
    this.#steps.set(marker, step);
    this.write(marker, callback);
  }

  #run(step: Step, callback: TransformCallback): void {
    const work = (): Promise<unknown> =>
      new Promise((done) => {
        this.#onError = done;
        this.#real ??= this.#create()
          .on("data", (chunk: Buffer) => this.#output.push(chunk))
          .on("error", (error) => this.#onError(error));
        if (this.#real.readableEnded) {
          done(undefined);
        } else {
          step(this.#real, done);
        }
      });
    const deliver = (error: unknown): void => {
      const output = this.#output;
      this.#output = [];
      for (const chunk of output) this.push(chunk);
      callback(error as Error | undefined);
    };
    // A listener's error must be an uncaught exception, and not a rejection.
    const onSettled = (error: unknown): void => process.nextTick(deliver, error);
    this.#realWork.run(work).then(onSettled, onSettled);
  }
}

export function zlibView(realWork: RealWork): View {
  return viewOf(zlib, {}, (name, original) => {
    const format = name.replace(/^create/, "");
    if (`${name}Sync` in zlib) return deferred(Reflect.get(zlib, `${name}Sync`) as Callable);
    if (!(`${format.charAt(0).toLowerCase()}${format.slice(1)}Sync` in zlib)) return original;
    const create = function (options?: object): ZlibStream {
      return new ZlibStream(realWork, format, options);
    };
    create.prototype = ZlibStream.prototype;
    return create;
  });
}

const WEB_FORMATS: Readonly<Record<string, readonly [compress: string, decompress: string]>> = {
  gzip: ["Gzip", "Gunzip"],
  deflate: ["Deflate", "Inflate"],
  "deflate-raw": ["DeflateRaw", "InflateRaw"],
  brotli: ["BrotliCompress", "BrotliDecompress"],
};

/** Returns the globals CompressionStream and DecompressionStream. */
export function compressionStreams(realWork: RealWork): View {
  const webStream = (direction: number): unknown =>
    function (name: string): object {
      const format = WEB_FORMATS[name]?.[direction];
      if (format === undefined) {
        throw new TypeError(`the format must be one of ${Object.keys(WEB_FORMATS).join(", ")}, not ${name}`);
      }
      return Duplex.toWeb(new ZlibStream(realWork, format));
    };
  return { CompressionStream: webStream(0), DecompressionStream: webStream(1) };
}
