// A student's compiled code, as the lab tester passes it from compile.ts to its child process.

/** A file of the student as JavaScript. */
export interface CompiledFile {
  /** CommonJS. */
  readonly code: string;
  /** From the lines of `code` to those of the file, as JSON. */
  readonly map: string;
  /** What it imports: the path of a file of the program, or null for a package. */
  readonly imports: Readonly<Record<string, string | null>>;
}

/** A file with everything that it imports from beside it, ready to run in another process. */
export interface Program {
  readonly entry: string;
  /** By absolute path. */
  readonly files: Readonly<Record<string, CompiledFile>>;
}
