// Finds hand-ins (students' submitted folders) and their source files for the lab tester's grader. Nothing else of a
// hand-in is read: not its package.json, its tsconfig.json or its kvraft.
import { readdirSync, realpathSync, statSync, type Dirent, type Stats } from "node:fs";
import { basename, isAbsolute, join, relative, resolve, sep } from "node:path";
import { runInNewContext } from "node:vm";

import { InvalidArgumentError } from "../../../runtime/index.js";
import { basenameOf, CompileError, compileProgram } from "../student/compile.js";
import type { Program } from "../student/program.js";
import { foreignImportsOf, isInPackage } from "../student/shipped.js";
import { NEEDS } from "../student/subject.js";

export interface HandIn {
  /** The name of its folder, or its path if two folders have that name. */
  readonly name: string;
  readonly path: string;
}

/** The hand-in needs a person's attention, and its points would mean nothing. */
export class NotGradable extends Error {}

const LAB_FILES = new Set(Object.values(NEEDS).map(({ file }) => file));
const IGNORED = /^(\..*|node_modules|__MACOSX)$/;
const ARCHIVE = /(\.tar)?\.(zip|tar|tgz|gz|bz2|xz|7z|rar)$/i;
/** How many levels of folders may lie above a lab's file. */
const MAX_NESTING = 6;
const MAX_SOURCE_BYTES = 2 << 20;
/** Some nested expressions take the compiler exponential time. */
const MAX_COMPILE_MS = 20_000;

/**
 * Lists the hand-ins in these folders. A folder is one hand-in if `isSingle` is set, or if it or its src/ holds a lab's
 * file. Otherwise each folder in it is one, and each archive without a folder of its name. `onStray` gets the other
 * files.
 * @throws InvalidArgumentError
 */
export function findHandIns(folders: readonly string[], isSingle: boolean, onStray: (path: string) => void): HandIn[] {
  if (folders.length === 0) throw new InvalidArgumentError("name a hand-in or a folder of them: kvraft lab grade DIR");
  const found = folders.flatMap((folder) => {
    if (!isFolder(folder)) throw new InvalidArgumentError(`${folder} is not a folder; name the folder of a hand-in`);
    const entries = [...entriesOf(folder), ...entriesOf(join(folder, "src"))];
    if (isSingle || entries.some(({ name }) => LAB_FILES.has(usualName(name)))) return [folder];
    const paths = entriesOf(folder).map(({ name }) => join(folder, name));
    const inside = paths.filter(
      (path) => isFolder(path) || (ARCHIVE.test(path) && !isFolder(path.replace(ARCHIVE, ""))),
    );
    if (inside.length === 0) throw new InvalidArgumentError(`${folder} holds no lab's file and no folder`);
    for (const path of paths) if (!inside.includes(path)) onStray(path);
    return inside;
  });
  const paths = [...new Set(found.map((path) => resolve(path)))];
  const names = paths.map((path) => basename(path));
  return paths.map((path) => {
    const name = basename(path);
    return { name: names.indexOf(name) === names.lastIndexOf(name) ? name : basenameOf(path), path };
  });
}

/**
 * Compiles the hand-in's file of this name. @throws CompileError if that is the student's fault, or else NotGradable.
 */
export function compileHandIn({ path: folder }: HandIn, file: string): Program {
  if (!isFolder(folder)) throw new NotGradable("it is an archive; unpack it into a folder");
  let program: Program;
  try {
    const root = realpathSync(folder);
    const entry = findFile(folder, file);
    const compile = (): Program => compileProgram(entry, { admit: admitting(root) });
    // The context serves only for its timeout, which can interrupt synchronous code.
    program = runInNewContext("compile()", { compile }, { timeout: MAX_COMPILE_MS }) as Program;
  } catch (error) {
    if (error instanceof CompileError || error instanceof NotGradable) throw error;
    throw new NotGradable(`${file} cannot be compiled: ${(error as Error).message}`);
  }
  const foreign = foreignImportsOf(program);
  if (foreign.length > 0) throw new CompileError(foreign.join("\n"));
  return program;
}

/** Returns a check that each file is the hand-in's own, also behind symbolic links. */
function admitting(root: string): (path: string) => void {
  let bytes = 0;
  return (path) => {
    const inside = relative(root, realpathSync(path));
    if (inside.startsWith(`..${sep}`) || isAbsolute(inside) || isInPackage(inside)) {
      throw new CompileError(`${basenameOf(path)} is not one of the hand-in's own files, so grading refuses it`);
    }
    bytes += statSync(path).size;
    if (bytes > MAX_SOURCE_BYTES) {
      throw new NotGradable(`its source files have more than ${MAX_SOURCE_BYTES >> 20} MiB`);
    }
  };
}

/** A student may write JavaScript, and on macOS or Windows does not notice a name in another case. */
const usualName = (name: string): string => name.toLowerCase().replace(/\.m?[jt]s$/, ".ts");

function findFile(root: string, file: string): string {
  // The exact name comes first, because raft.js may be the compiler's output.
  const found = topmost(root, (name) => name === file) ?? topmost(root, (name) => usualName(name) === file);
  if (found !== undefined) return found;
  const archive = entriesOf(root).find(({ name }) => ARCHIVE.test(name));
  if (archive) throw new NotGradable(`it has no ${file}, but the archive ${archive.name}; unpack that`);
  throw new CompileError(`the hand-in has no file ${file}`);
}

/** Searches level by level, because an unpacked archive often adds a folder or two. */
function topmost(root: string, matches: (name: string) => boolean): string | undefined {
  let level = [root];
  for (let depth = 0; depth <= MAX_NESTING; depth++) {
    const [first, second] = level
      .flatMap((folder) => entriesOf(folder).flatMap(({ name }) => (matches(name) ? [join(folder, name)] : [])))
      .filter((path) => isFile(path));
    if (second !== undefined) {
      throw new NotGradable(`it has both ${relative(root, first!)} and ${relative(root, second)}; remove one`);
    }
    if (first !== undefined) return first;
    level = level.flatMap((folder) =>
      entriesOf(folder).flatMap((entry) => (entry.isDirectory() ? [join(folder, entry.name)] : [])),
    );
  }
  return undefined;
}

const isFolder = (path: string): boolean => statOf(path)?.isDirectory() ?? false;
const isFile = (path: string): boolean => statOf(path)?.isFile() ?? false;

/** Returns null for a path that leads nowhere, such as a symbolic link to itself. */
function statOf(path: string): Stats | null {
  try {
    return statSync(path);
  } catch {
    return null;
  }
}

function entriesOf(folder: string): Dirent[] {
  if (!isFolder(folder)) return [];
  try {
    const entries = readdirSync(folder, { withFileTypes: true }).filter(({ name }) => !IGNORED.test(name));
    return entries.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw new InvalidArgumentError(`${folder} cannot be read (${code}); check its permissions`);
  }
}
