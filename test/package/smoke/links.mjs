// Each relative link in the installed package's pages must lead to a file of that package.
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";

const root = "node_modules/kvraft";
const isOwnPage = (path) => path.endsWith(".md") && !path.includes("node_modules");
const links = readdirSync(root, { recursive: true })
  .filter(isOwnPage)
  .flatMap((page) => {
    const prose = readFileSync(join(root, page), "utf8").replaceAll(/^```[^]*?^```/gm, "");
    return [...prose.matchAll(/\]\(([^:#)\s]+)[#)]/g)].map(([, target]) => ({ page, target }));
  });

assert.ok(links.length > 500, `only ${links.length} links were found`);
assert.deepEqual(
  links.filter(({ page, target }) => !existsSync(join(root, dirname(page), target))),
  [],
);
console.log(`all ${links.length} links lead to a file`);
