// Finds the classes that no entry point exports, but whose members a program can reach through an exported type. The
// release check (test/releases/declarations.ts) freezes those members, so mark the way to a new class @internal unless
// that is meant.

import ts from "@typescript/typescript6";

import { aliasChainOf, checker, ENTRY_POINTS, exportsOf } from "./entry-points.js";

function isPublic(node: ts.Declaration): boolean {
  const name = ts.getNameOfDeclaration(node);
  if (node.getSourceFile().isDeclarationFile || (name !== undefined && ts.isPrivateIdentifier(name))) return false;
  if (ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier) return false;
  return !ts.getJSDocTags(node).some((tag) => tag.tagName.text === "internal");
}

/** A constructor whose comment says "Use `connect`" is not public. */
const isOffered = ({ declaration }: ts.Signature): boolean => !/\bUse `\w+`/.test(declaration?.getFullText() ?? "");

export function reachableClasses(): string[] {
  const exported = ENTRY_POINTS.flatMap(({ file }) => exportsOf(file)).map((symbol) => aliasChainOf(symbol).at(-1)!);
  const types = new Set(exported.flatMap((it) => [checker.getDeclaredTypeOfSymbol(it), checker.getTypeOfSymbol(it)]));
  const found = new Set<string>();
  // Each declaration is followed once, because a generic type can have endlessly many instances.
  const followed = new Set<ts.Declaration>();
  for (const type of types) {
    for (const part of partsOf(type)) types.add(part);
    for (const member of type.getProperties()) {
      const node = member.declarations?.find(isPublic);
      if (node === undefined || followed.has(node)) continue;
      followed.add(node);
      types.add(checker.getTypeOfSymbol(member));
      const owner = ts.isClassDeclaration(node.parent) ? node.parent.name : undefined;
      if (owner !== undefined && !exported.includes(checker.getSymbolAtLocation(owner)!)) found.add(owner.text);
    }
  }
  return [...found].sort();
}

/** Returns the types that occur in a type, apart from those of its members. */
function* partsOf(type: ts.Type): Iterable<ts.Type> {
  if (type.isUnionOrIntersection()) yield* type.types;
  if (!(type.flags & ts.TypeFlags.Object)) return;
  if ((type as ts.ObjectType).objectFlags & ts.ObjectFlags.Reference) {
    yield* checker.getTypeArguments(type as ts.TypeReference);
  }
  for (const index of checker.getIndexInfosOfType(type)) yield index.type;
  for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures().filter(isOffered)]) {
    yield signature.getReturnType();
    for (const parameter of signature.parameters) yield checker.getTypeOfSymbol(parameter);
  }
}
