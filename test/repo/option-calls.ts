// Finds every call of the published API that takes options, from its types. The search starts at the exports, and
// follows members, results and the arguments of callbacks, so that it also finds `tx.put` and `job.close`.

import ts from "@typescript/typescript6";

import { readText, ROOT } from "../harness/documents.js";

/** Parameter types that have optional members, but are data or implementations and not options. */
const NOT_OPTIONS =
  /^(ShardMapState|MemberChange|Runtime|Clock|Random|Caller|HistoryToken|Replicated|\w*StateMachine|\w*Observer|ClientEnd|Storage|Schema|Slot|ShardGroup|RunRecord)$/;

/**
 * Returns the option names of each call, by "function", "new Class" or "Type.method". A second options object adds "
 * 2".
 */
export function findCallsWithOptions(): Map<string, string[]> {
  const { exports } = JSON.parse(readText("package.json")) as {
    exports: Record<string, { types?: { default: string } }>;
  };
  const files = Object.values(exports).flatMap(({ types }) =>
    types === undefined ? [] : [ROOT + types.default.replace(/^\.\/dist\/(.*)\.d\.ts$/, "$1.ts")],
  );
  // The smallest standard library that has Promise and Pick loads fastest.
  const options = { module: ts.ModuleKind.NodeNext, strict: true, types: [], lib: ["lib.es5.d.ts"] };
  // A library may refer to Node's types, which load a standard library that has symbols. The search would then follow
  // the internal members, whose keys are symbols.
  const program = ts.createProgram(files, options, {
    ...ts.createCompilerHost(options),
    resolveTypeReferenceDirectiveReferences: (names) =>
      names.map(() => ({ resolvedTypeReferenceDirective: undefined })),
  });
  const checker = program.getTypeChecker();
  const calls = new Map<string, string[]>();
  const seen = new Set<ts.Type>();
  const isOwn = (symbol: ts.Symbol | undefined): boolean =>
    symbol?.declarations?.some((it) => !it.getSourceFile().fileName.includes("/node_modules/")) ?? false;
  const typeOf = (symbol: ts.Symbol): ts.Type => checker.getNonNullableType(checker.getTypeOfSymbol(symbol));

  function visitCall(name: string, signature: ts.Signature): void {
    let found = 0;
    for (const parameter of signature.parameters) {
      const declared = typeOf(parameter);
      const isNamedOptions = /options$/i.test(parameter.name);
      for (const type of declared.isUnion() && isNamedOptions ? declared.types : [declared]) {
        const members = type.isUnion() ? [] : type.getProperties().filter(isOwn);
        const isOptions = isNamedOptions || members.some(({ flags }) => flags & ts.SymbolFlags.Optional);
        if (isOptions && members.length > 0 && !NOT_OPTIONS.test((type.aliasSymbol ?? type.symbol)?.name ?? "")) {
          calls.set(
            ++found === 1 ? name : `${name} ${found}`,
            members.map((member) => member.name),
          );
        }
        for (const callback of type.getCallSignatures()) callback.parameters.map(typeOf).forEach(visitType);
      }
    }
    visitType(signature.getReturnType());
  }

  function visitType(type: ts.Type): void {
    if (seen.has(type)) return;
    seen.add(type);
    if (type.isUnionOrIntersection()) return type.types.forEach(visitType);
    if ((type as ts.ObjectType).objectFlags & ts.ObjectFlags.Reference) {
      checker.getTypeArguments(type as ts.TypeReference).forEach(visitType);
      if ((type as ts.TypeReference).target !== type) return visitType((type as ts.TypeReference).target);
    }
    if (!isOwn(type.symbol)) return;
    for (const member of type.getProperties().filter(isOwn)) {
      const declaration = member.declarations?.[0] as ts.Declaration;
      const isHidden = ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier;
      if (isHidden || member.name.startsWith("#")) continue;
      // An inherited method counts once, under the type that declares it.
      const owner = ts.getNameOfDeclaration(declaration.parent as ts.Declaration)?.getText() ?? type.symbol.name;
      const signatures = typeOf(member).getCallSignatures();
      for (const signature of signatures) visitCall(`${owner}.${member.name}`, signature);
      if (signatures.length === 0) visitType(typeOf(member));
    }
  }

  const isValue = (symbol: ts.Symbol | undefined): boolean =>
    symbol !== undefined &&
    !symbol.declarations?.some(ts.isTypeOnlyImportOrExportDeclaration) &&
    (symbol.flags & ts.SymbolFlags.Alias
      ? isValue(checker.getImmediateAliasedSymbol(symbol))
      : (symbol.flags & ts.SymbolFlags.Value) !== 0);

  for (const file of files) {
    // The labs' shipped solutions share their names with other exports.
    const prefix = file.endsWith("tools/labs/index.ts") ? "labs." : "";
    const module = checker.getSymbolAtLocation(program.getSourceFile(file) as ts.SourceFile) as ts.Symbol;
    for (const symbol of checker.getExportsOfModule(module).filter(isValue)) {
      if (symbol.name.endsWith("Error")) continue;
      const type = typeOf(symbol);
      for (const signature of type.getCallSignatures()) visitCall(prefix + symbol.name, signature);
      for (const signature of type.getConstructSignatures()) visitCall(`new ${symbol.name}`, signature);
      visitType(type);
    }
  }
  return calls;
}
