// Usage: node commonjs-types.mjs TSC TYPE_ROOT
// With only "module": "commonjs", as in a project of NestJS 10, TypeScript 5 ignores the package's `exports`. This
// compiles and runs a program that imports every subpath under such settings.
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";

const [tsc, typeRoot] = process.argv.slice(2);
const { exports } = JSON.parse(readFileSync("node_modules/kvraft/package.json", "utf8"));
const subpaths = Object.keys(exports).filter((subpath) => subpath !== "./package.json");
const imports = subpaths.map((subpath, i) => `export * as path${i} from "kvraft${subpath.slice(1)}";`);

const program = `${imports.join("\n")}
import { openStore, type Clerk } from "kvraft/server";

async function main(): Promise<void> {
  const kv: Clerk = await openStore();
  await kv.put("key", "value");
  // @ts-expect-error -- The types are real, and not \`any\`.
  const value: number = await kv.get("key");
  console.log(value);
  await kv.close();
}
void main();
`;
const compilerOptions = {
  module: "commonjs",
  target: "ES2021",
  strict: true,
  skipLibCheck: true,
  typeRoots: [typeRoot],
  types: ["node"],
};

mkdirSync("commonjs", { recursive: true });
writeFileSync("commonjs/main.ts", program);
writeFileSync("commonjs/package.json", "{}");
writeFileSync("commonjs/tsconfig.json", JSON.stringify({ compilerOptions }));
execFileSync(process.execPath, [tsc, "-p", "commonjs"], { stdio: "inherit" });
execFileSync(process.execPath, ["commonjs/main.js"], { stdio: "inherit" });
