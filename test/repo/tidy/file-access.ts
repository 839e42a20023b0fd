import ts from "@typescript/typescript6";

import { lineOf, type SourceFile, type Tree } from "./tree.js";

const NOT_PRODUCT = /^(test|bench|scripts|examples|tools\/launcher)\//;
/** These modules also open files that a virus scanner is likely to hold: those of a store, a cluster or a backup. */
const OPENS_DATA = /^(storage|server|sim\/output|tools\/cli)\//;

const MOVING = /^(rename|rm|rmdir|unlink)(Sync)?$/;
const OPENING = /^((open|readFile|writeFile|appendFile|copyFile|cp)(Sync)?|create(Read|Write)Stream)$/;
/** A default import, a namespace and `promises` reach every function. */
const WHOLE_MODULE = "*";

/** The files that may use `node:fs` directly, each with the reason. */
const EXEMPT: Readonly<Record<string, string>> = {
  "runtime/retrying-fs.ts": "it has the retries",
  "storage/node-disk.ts": "it passes Node's callback functions to `retry`",
  "storage/directory/directory-lock.ts": "Windows renames no lock, and a lock's file that remains counts as stale",
  "storage/directory/doubtful-locks.ts": "it only reads lock records, which are empty on Windows",
  "storage/directory/lock-record.ts": "on Windows its files are empty, and an owner must not block to answer",
  "server/embedded/shared/directory.ts": "the next owner removes an announcement that remains",
  "server/embedded/shared/lease-ledger.ts": "it writes to an open descriptor",
  "server/config/descriptors.ts": "it reads /proc",
  "server/node/monitoring/page.ts": "it reads a file of the package",
  "tools/cli/main.ts": "it reads a file of the package",
  "tools/cli/output.ts": "it writes to open descriptors",
  "tools/cli/signals.ts": "it opens /dev/tty",
  "sim/globals/fence.ts": "it replaces the functions",
  "testing/services/files.ts": "it replaces the functions",
};

/** Reports imports of file operations that fail on Windows while another program has the file open. */
export function unretriedFileProblems(tree: Tree): string[] {
  const product = [...tree.values()].filter(({ path }) => !NOT_PRODUCT.test(path) && !(path in EXEMPT));
  return product.flatMap(problemsOf);
}

function problemsOf({ path, ast }: SourceFile): string[] {
  const needsRetry = (name: string): boolean =>
    name === WHOLE_MODULE || MOVING.test(name) || (OPENS_DATA.test(path) && OPENING.test(name));
  return ast.statements.filter(ts.isImportDeclaration).flatMap((statement) =>
    fsNamesIn(statement)
      .filter(needsRetry)
      .map((name) => `${path}:${lineOf(ast, statement)}: imports ${name} of node:fs; use runtime/retrying-fs.ts`),
  );
}

function fsNamesIn({ moduleSpecifier, importClause }: ts.ImportDeclaration): string[] {
  if (!/^node:fs(\/promises)?$/.test((moduleSpecifier as ts.StringLiteral).text)) return [];
  if (importClause === undefined || importClause.isTypeOnly) return [];
  const { name: defaultName, namedBindings } = importClause;
  if (defaultName !== undefined || namedBindings === undefined || ts.isNamespaceImport(namedBindings)) {
    return [WHOLE_MODULE];
  }
  const names = namedBindings.elements.map(({ propertyName, name }) => (propertyName ?? name).text);
  return names.map((name) => (name === "promises" ? WHOLE_MODULE : name));
}
