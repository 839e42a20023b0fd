// Generates the API reference from the doc comments with TypeDoc: docs/reference/api.md, and one page for each import
// path in docs/reference/api/. It documents the names in test/repo/exports.txt, without their `@internal` members.
//
// The pages must not name a type that no import path exports. Export such a type, tag it `@inline` so that it is
// written out in place, or tag the member that uses it `@internal`. A base type needs nothing, because its heir lists
// its members.
//
//   node scripts/api-reference.mjs            writes the pages
//   node scripts/api-reference.mjs --check    fails if a page is stale
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { register } from "node:module";
import { posix } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";

const REFERENCE = "docs/reference";
const SCRATCH = "build/api";
/**
 * A name that several import paths export is documented under the first of them in this order, and linked from the
 * others.
 */
const ORDER = ["labrpc", "raft", "paxos", "service", "kvraft", "shards", "server", "sim", "testing", "index", "labs"];
/** The names with which each page begins, because a program needs them first. */
const START = {
  index: "makeClerk startKVServer makeRaft Network simulate",
  labrpc: "Network Server makeService ClientEnd",
  raft: "makeRaft RaftOptions ReplicatedLog ApplyMsg Persister",
  paxos: "makePaxos makePaxosKV PaxosKV startAcceptor",
  service: "StateMachine Client startService",
  kvraft: "Clerk Transaction Lock makeClerk startKVServer",
  shards: "startShardServer ShardController makeShardClerk",
  sim: "simulate startCluster checkLinearizable HistoryRecorder",
  testing: "simulateStore SimulatedCluster checkStateMachine",
  labs: "Raft RaftOptions Persister KVServer Clerk",
  server: "openStore StoreOptions connect KvClient startNode KvNode",
  queue: "openQueue Queue Task WorkOptions",
  keyv: "KeyvKvraft",
  unstorage: "kvraftDriver default",
  "express-session": "sessionStore",
  "express-rate-limit": "RateLimitStore",
};
/** Matches a table of parameters without descriptions, or a return type without one. */
const BARE_SECTION =
  /^#+ (?:(?:Type )?Parameters\n\n\| (?:Parameter \| Type|Type Parameter) \|\n(?:\|.*\n)+|Returns\n\n.*\n)\n(?=#|\*{3})/gm;
/** Matches TypeDoc's warning about an option that a type inherits twice. */
const HARMLESS = /has multiple declarations/;

const OPTIONS = {
  plugin: ["typedoc-plugin-markdown"],
  tsconfig: `${SCRATCH}/tsconfig.json`,
  out: `${SCRATCH}/pages`,
  logLevel: "Warn",
  readme: "none",
  router: "module",
  entryFileName: "modules",
  sort: ["kind", "alphabetical-ignoring-documents"],
  sortEntryPoints: false,
  // `npm run check` checks the types.
  skipErrorChecking: true,
  // `checkReferences` reports the types that are not exported.
  validation: { notExported: false, invalidPath: false },
  disableSources: true,
  excludeExternals: true,
  excludeInternal: true,
  excludeProtected: true,
  // TypeDoc and GitHub number repeated headings differently.
  useHTMLAnchors: true,
  anchorPrefix: "api-",
  hideBreadcrumbs: true,
  hidePageHeader: true,
  useCodeBlocks: true,
  expandObjects: true,
  expandParameters: true,
  parametersFormat: "table",
  interfacePropertiesFormat: "table",
  classPropertiesFormat: "table",
  typeAliasPropertiesFormat: "table",
  typeDeclarationFormat: "table",
  propertyMembersFormat: "table",
  tableColumnSettings: { hideInherited: true, hideModifiers: true, hideOverrides: true, hideSources: true },
};

// TypeDoc imports "typescript" for the compiler API, which only version 6 has. `overrides` in package.json lets npm
// install it.
const HOOK = `export const resolve = (name, context, next) => next(name === "typescript" ? "@typescript/typescript6" : name, context);`;
register(`data:text/javascript,${encodeURIComponent(HOOK)}`);
const { Application, Comment, Converter, makeRecursiveVisitor, ReflectionGroup, ReflectionKind, TSConfigReader } =
  await import("typedoc");

const { values: flags } = parseArgs({ options: { check: { type: "boolean" } } });
process.chdir(fileURLToPath(new URL("..", import.meta.url)));
const modules = publishedModules();
const pages = await generate();
if (flags.check) {
  check();
} else {
  write();
}

/**
 * Returns each import path with its page, its entry point, the summary at the top of that file, and its documented
 * names.
 */
function publishedModules() {
  const exported = read("test/repo/exports.txt")
    .split("\n")
    .map((line) => line.split(" "));
  const subpaths = Object.entries(JSON.parse(read("package.json")).exports).filter(([, target]) => target.default);
  return subpaths.map(([subpath, target]) => {
    const path = `kvraft${subpath.slice(1)}`;
    const entry = target.types.default.replace("./dist/", "").replace(".d.ts", ".js");
    // The summary runs up to the first line that ends a sentence.
    const [, lines] = /^\/\*\*\n \* ([^]*?\.)\n/.exec(read(entry.replace(/\.js$/, ".ts")));
    const summary = lines.replaceAll("\n * ", " ");
    const names = exported.filter(([from]) => from === path).map(([, name]) => name);
    return { path, page: subpath.slice(2) || "index", entry, summary, names };
  });
}

/** Returns the text of each page by its path below `REFERENCE`. */
async function generate() {
  rmSync(SCRATCH, { recursive: true, force: true });
  mkdirSync(SCRATCH, { recursive: true });
  // TypeDoc names a page after its module, so it gets an entry point for each page.
  for (const { page, entry, names } of modules) {
    writeFileSync(
      `${SCRATCH}/${page}.ts`,
      `/** @module ${page} */\nexport { ${names.join(", ")} } from "../../${entry}";\n`,
    );
  }
  writeFileSync(OPTIONS.tsconfig, JSON.stringify({ extends: "../../tsconfig.json", include: ["*.ts"], exclude: [] }));

  const entryPoints = [...new Set([...ORDER, ...modules.map(({ page }) => page)])].map(
    (page) => `${SCRATCH}/${page}.ts`,
  );
  const app = await Application.bootstrapWithPlugins({ ...OPTIONS, entryPoints }, [new TSConfigReader()]);
  const warnings = [];
  app.logger.warn = app.logger.validationWarning = (warning) => warnings.push(warning);
  // A higher priority runs earlier.
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => tabulateStoreOptions(project), -999);
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => prune(project), -1000);
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => linkInherited(project), -1001);
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => dropUnexportedBases(project), -1002);
  const project = await app.convert();
  if (project === undefined) throw new Error("TypeDoc could not read the sources; see its errors above");
  for (const module of modules) checkDefinitions(module, project.getChildByName([module.page]).children);
  checkReferences(project);
  // The note "Implementation of" says nothing that the class's heading lacks, and may name an unexported type.
  for (const member of Object.values(project.reflections)) member.implementationOf = undefined;
  for (const { page } of modules) arrange(project.getChildByName([page]));
  app.validate(project);
  const faults = warnings.filter((warning) => !HARMLESS.test(warning));
  if (faults.length > 0) throw new Error(`the reference is incomplete:\n${faults.join("\n")}`);
  await app.generateOutputs(project);
  return new Map([["api.md", overview()], ...modules.map((module) => [`api/${module.page}.md`, pageOf(module)])]);
}

/** Throws unless a page defines all that its path exports, once. */
function checkDefinitions({ path, names }, definitions) {
  const seen = new Set();
  for (const definition of definitions) {
    const { name } = definition;
    // A constant and a type may share a name.
    const isValue = (definition.getTargetReflectionDeep?.() ?? definition).kindOf(ReflectionKind.SomeValue);
    const meaning = `the ${isValue ? "value" : "type"} ${name}`;
    if (seen.has(meaning)) throw new Error(`the page of ${path} defines ${meaning} twice; merge its declarations`);
    seen.add(meaning);
  }
  const missing = names.filter((name) => !definitions.some((definition) => definition.name === name));
  if (missing.length > 0) {
    throw new Error(`${path} exports ${missing.join(", ")}, which the reference lacks; is it marked @internal?`);
  }
}

/**
 * Gives `openStore` one table of all its options, instead of the `Pick`s that they come from. If the comment of a
 * setting has no default, this adds the one in configuration.md, which a test generates from the table of settings.
 */
function tabulateStoreOptions(project) {
  const rows = read(`${REFERENCE}/configuration.md`).matchAll(/^\| `(\w+)` +\| `--[^|]+\|[^|]+\| ([^|]+?) +\|/gm);
  const defaults = new Map(Array.from(rows, ([, name, value]) => [name, value]));
  const type = project.getChildByName(["server", "StoreOptions"]);
  type.extendedTypes = undefined;
  for (const { name, comment } of type.children.filter(isSetting)) {
    if (Comment.combineDisplayParts(comment.summary).includes("Default:")) continue;
    if (!defaults.has(name)) throw new Error(`configuration.md has no default for ${name}; generate that page first`);
    comment.summary.push({ kind: "text", text: ` Default: ${defaults.get(name)}.` });
  }
}

function isSetting(option) {
  return option.project.getSymbolIdFromReflection(option)?.packagePath === "server/config/settings.ts";
}

/** Removes the field that identifies an error class. */
function prune(project) {
  for (const reflection of project.getReflectionsByKind(ReflectionKind.All)) {
    if (reflection.name === "kvraftName") project.removeReflection(reflection);
  }
}

/** Returns the names of kvraft's own types within `type` that no import path exports. */
function unexportedIn(type) {
  const names = [];
  const reference = ({ name, package: from, reflection, refersToTypeParameter }) => {
    if (from === "kvraft" && reflection === undefined && !refersToTypeParameter) names.push(name);
  };
  type?.visit(makeRecursiveVisitor({ reference }));
  return names;
}

/**
 * A type lists the members that it inherits from a base that is not exported, so the base's name would be of no use.
 */
function dropUnexportedBases(project) {
  const isExported = (base) => unexportedIn(base).length === 0;
  for (const type of project.getReflectionsByKind(ReflectionKind.ClassOrInterface)) {
    type.extendedTypes &&= type.extendedTypes.filter(isExported);
    type.implementedTypes &&= type.implementedTypes.filter(isExported);
  }
}

/** Throws if a page would name a type that is not exported. */
function checkReferences(project) {
  const faults = [];
  for (const reflection of project.getReflectionsByKind(ReflectionKind.All)) {
    for (const name of [reflection.type, reflection.default].flatMap(unexportedIn)) {
      faults.push(`${reflection.getFullName()} refers to ${name}`);
    }
  }
  if (faults.length === 0) return;
  throw new Error(`export these types, or tag them @inline, or their users @internal:\n${faults.join("\n")}`);
}

/** Orders a page's sections: what a program needs first, the functions, the classes and types, and then the errors. */
function arrange(module) {
  const first = START[module.name].split(" ").map((name) => {
    const definition = module.children.find((each) => each.name === name);
    if (definition === undefined) throw new Error(`START names ${name}, which the page ${module.name} lacks`);
    return definition;
  });
  const errors = module.children.filter((each) => each.kindOf(ReflectionKind.Class) && each.name.endsWith("Error"));
  const others = module.groups.map(({ title, children }) => [
    title,
    children.filter((each) => !first.includes(each) && !errors.includes(each)),
  ]);
  const functionsFirst = others.toSorted(([a], [b]) => Number(b === "Functions") - Number(a === "Functions"));
  module.groups = [["Start here", first], ...functionsFirst, ["Errors", errors]]
    .filter(([, children]) => children.length > 0)
    .map(([title, children]) => Object.assign(new ReflectionGroup(title, module), { children }));
}

/**
 * Describes each inherited member once. If its base type is published, the "Extends" section links there. Otherwise the
 * first type that extends the base keeps the member, and later types link to that one.
 */
function linkInherited(project) {
  const firstHeirs = new Map();
  const repeated = [];
  for (const type of project.getReflectionsByKind(ReflectionKind.ClassOrInterface)) {
    const inherited = (type.children ?? []).filter((member) => member.flags.isInherited);
    for (const base of type.extendedTypes ?? []) {
      const published = publishedBaseOf(base);
      const declaration = base.symbolId?.getStableKey() ?? base.name;
      if (published !== undefined) {
        repeated.push(...inherited.filter((member) => isDescribedBy(published, member)));
      } else if (firstHeirs.has(declaration)) {
        repeated.push(...linkToSibling(type, inherited, firstHeirs.get(declaration)));
      } else if (base.package === "kvraft") {
        firstHeirs.set(declaration, type);
      }
    }
  }
  // Nothing is removed earlier, because a base type may itself have inherited the member.
  for (const member of new Set(repeated)) project.removeReflection(member);
}

/** Whether `base` has the member. One that has become optional does not count, because the base would not show that. */
function isDescribedBy(base, member) {
  return base.children?.some((own) => own.name === member.name && own.flags.isOptional === member.flags.isOptional);
}

/** Returns the documented type that a base names, also through `Omit`, `Pick` and `Partial`. */
function publishedBaseOf(base) {
  if (["Omit", "Pick", "Partial"].includes(base.name)) return publishedBaseOf(base.typeArguments[0]);
  return base.reflection;
}

/**
 * Returns the members of `inherited` that `sibling` has with the same types, and names them in the comment of `type`
 * with a link.
 */
function linkToSibling(type, inherited, sibling) {
  const known = new Set(sibling.children?.map(shapeOf));
  const shared = inherited.filter((member) => !member.kindOf(ReflectionKind.Constructor) && known.has(shapeOf(member)));
  if (shared.length === 0) return [];
  type.comment ??= new Comment();
  type.comment.summary.push(
    { kind: "text", text: "\n\nIt shares these members with " },
    { kind: "inline-tag", tag: "@link", text: sibling.name, target: sibling },
    { kind: "text", text: `, where they are described: ${shared.map(({ name }) => `\`${name}\``).join(", ")}.` },
  );
  return shared;
}

/** Returns a member's name and types as a string. Type arguments can make them differ between two heirs of one base. */
function shapeOf(member) {
  const signatures = member.getAllSignatures();
  const parts = [member, ...signatures, ...signatures.flatMap(({ parameters = [] }) => parameters)];
  return parts.map(({ name, type }) => `${name}: ${type?.toString()}`).join();
}

function overview() {
  const rows = modules.map(({ path, page, summary }) => `| [\`${path}\`](api/${page}.md) | ${summary} |`);
  return (
    [
      "<!-- Generated by scripts/api-reference.mjs. Edit the doc comments instead. -->",
      "# API reference",
      "Each import path has one page. To use the store from a program, start with [`openStore`](api/server.md#openstore) or " +
        "[`connect`](api/server.md#connect), and then " +
        "[`Clerk`](api/kvraft.md#clerk).",
      "A type lists only its own members. For those that it inherits, follow the link under _Extends_.",
      ["| import path | contents |", "| --- | --- |", ...rows].join("\n"),
    ].join("\n\n") + "\n"
  );
}

/**
 * Replaces TypeDoc's title with the import path and its summary, and drops the sections that only repeat a signature.
 */
function pageOf({ path, page, summary }) {
  const body = read(`${OPTIONS.out}/${page}.md`)
    .replace(/^# .*\n+/, "")
    .replaceAll(BARE_SECTION, (section) => (section.includes("](") ? section : ""))
    .replaceAll(/(?<=\]\()[\w./-]+\.md/g, linkTo);
  return `# ${path}\n\n${summary} Part of the [API reference](../api.md).\n\n${body}`;
}

/**
 * A doc comment links to a page of the manual by its file name. Returns the path to that page from the generated pages.
 */
function linkTo(target) {
  if (modules.some(({ page }) => target === `${page}.md`)) return target;
  const name = posix.basename(target);
  const folder = [REFERENCE, "docs/use", "docs/operate", "docs/learn"].find((candidate) =>
    existsSync(`${candidate}/${name}`),
  );
  if (folder === undefined) throw new Error(`a doc comment links to ${target}, which is no page of the manual`);
  return posix.relative(`${REFERENCE}/api`, `${folder}/${name}`);
}

function check() {
  const folder = `${REFERENCE}/api`;
  const present = existsSync(folder) ? readdirSync(folder).map((name) => `api/${name}`) : [];
  const stale = [...new Set([...pages.keys(), ...present])].filter(
    (page) => !existsSync(`${REFERENCE}/${page}`) || read(`${REFERENCE}/${page}`) !== pages.get(page),
  );
  if (stale.length === 0) return;
  console.error(`stale in ${REFERENCE}: ${stale.join(", ")}; run \`node scripts/api-reference.mjs\``);
  process.exitCode = 1;
}

function write() {
  rmSync(`${REFERENCE}/api`, { recursive: true, force: true });
  mkdirSync(`${REFERENCE}/api`, { recursive: true });
  for (const [page, text] of pages) writeFileSync(`${REFERENCE}/${page}`, text);
}

function read(path) {
  return readFileSync(path, "utf8").replaceAll("\r\n", "\n");
}
