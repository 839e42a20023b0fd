// The input of `kvraft import`: a file or a pipe, which is checked as far as possible before the first write.

import { stat } from "node:fs/promises";

import { count } from "../../../server/health/figures.js";
import { fileBytes, nameOfInput } from "../input.js";
import type { Outside } from "../outside.js";
import { withProgress } from "../survey/reading.js";
import { batchesOf } from "./batches.js";
import { recordsOf, type NumberedRecord } from "./records.js";

/** Call `check`, then read `batches`, and call `close` in any case. */
export class ImportInput {
  /** The name of the input in errors. */
  readonly name: string;
  /** The number of keys in a file that has been checked. It stays 0 for a pipe. */
  total = 0;
  readonly #file: string;
  readonly #outside: Outside;
  readonly #unread: AsyncGenerator<NumberedRecord[]>;
  #firstBatch: NumberedRecord[] | undefined;

  /** `file` is a path, or "-" for standard input. */
  constructor(file: string, outside: Outside) {
    this.name = nameOfInput(file);
    this.#file = file;
    this.#outside = outside;
    this.#unread = this.#read();
  }

  /** Checks all of a file, which can be read twice, or the first batch of a pipe. @throws InvalidArgumentError */
  async check(): Promise<void> {
    const stats = this.#file === "-" ? null : await stat(this.#file).catch(() => null);
    if (stats?.isFile() === true) {
      await withProgress(this.#outside, async (bar) => {
        for await (const { length } of this.#read()) {
          this.total += length;
          bar.update(null, `checked ${count(this.total)} keys`);
        }
      });
    } else {
      const { done, value } = await this.#unread.next();
      if (!done) this.#firstBatch = value;
    }
  }

  /** @throws InvalidArgumentError */
  async *batches(): AsyncGenerator<NumberedRecord[]> {
    if (this.#firstBatch !== undefined) yield this.#firstBatch;
    yield* this.#unread;
  }

  /** Stops reading. A pipe that stayed open would keep the process alive. */
  async close(): Promise<void> {
    await this.#unread.return(undefined);
  }

  #read(): AsyncGenerator<NumberedRecord[]> {
    return batchesOf(recordsOf(fileBytes(this.#file, this.#outside), this.name));
  }
}
