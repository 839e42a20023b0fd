// Compiles wrappers and mocks of the type `typeof f` for every exported function. A new overload can break these
// although it breaks no call, so the comparison of signatures in declarations.ts does not notice.
import { join } from "node:path";

import type ts from "@typescript/typescript6";

import type { Build } from "./build.js";
import { compile } from "./declarations.js";

/** Each form is an expression that a user assigns to a variable of the type `typeof f`. */
const FORMS: Readonly<Record<string, (f: string) => string>> = {
  "a wrapper with inferred parameters": (f) => `(...args) => ${f}(...args)`,
  "a wrapper that copies its options": (f) => `(options, ...rest) => ${f}({ ...options }, ...rest)`,
  "a wrapper with declared parameters": (f) => `(...args: Parameters<typeof ${f}>) => ${f}(...args)`,
  "a mock": (f) => `{} as (...args: Parameters<typeof ${f}>) => ReturnType<typeof ${f}>`,
};

const compilingByBuild = new Map<string, ReadonlySet<string>>();

/** Returns one line for each wrapper that compiles on `release`, but not on `build`. */
export function brokenWrappers(release: Build, build: Build): string[] {
  const [before, after] = [release, build].map((each) => {
    if (!compilingByBuild.has(each.directory)) compilingByBuild.set(each.directory, compilingWrappers(each));
    return compilingByBuild.get(each.directory)!;
  });
  return [...before].filter((name) => !after.has(name)).map((name) => `type: ${name} no longer compiles`);
}

function compilingWrappers(build: Build): Set<string> {
  const wrappers = exportedFunctions(build).flatMap(({ name, specifier }, i) =>
    Object.entries(FORMS).map(([form, wrap], j) => {
      const f = `f${i}_${j}`;
      return {
        name: `${form} for ${name} of ${specifier}`,
        line: `import { ${name} as ${f} } from "${specifier}"; export const ${f}Wrapper: typeof ${f} = ${wrap(f)};`,
      };
    }),
  );
  // A file inside the package can import it by name.
  const path = join(build.directory, "wrappers.mts");
  const program = compile([path], { [path]: wrappers.map(({ line }) => line).join("\n") });
  const source = program.getSourceFile(path)!;
  const errors = program.getSemanticDiagnostics(source);
  const failedLines = new Set(errors.map(({ start }) => source.getLineAndCharacterOfPosition(start!).line));
  const compiling = wrappers.filter((_, line) => !failedLines.has(line));
  if (compiling.length === 0) throw new Error(`no wrapper compiles on ${build.directory}; check its exports`);
  return new Set(compiling.map(({ name }) => name));
}

function exportedFunctions({ declarations }: Build): { name: string; specifier: string }[] {
  const program = compile([...declarations.values()]);
  const checker = program.getTypeChecker();
  const isFunction = (symbol: ts.Symbol): boolean => checker.getTypeOfSymbol(symbol).getCallSignatures().length > 0;
  return [...declarations].flatMap(([specifier, file]) => {
    const symbols = checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)!)!);
    return symbols.filter(isFunction).map(({ name }) => ({ name, specifier }));
  });
}
