// The package's bill of materials must name exactly the libraries that a user runs: those inlined, and those installed.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

const read = (path) => readFileSync(`node_modules/${path}`, "utf8");

const inlined = read("kvraft/THIRD-PARTY-NOTICES.md").match(/(?<=^- )\S+@\S+(?= \()/gm);
const installed = Object.entries(JSON.parse(read(".package-lock.json")).packages).map(
  ([path, { version }]) => `${path.replace("node_modules/", "")}@${version}`,
);
const { metadata, components } = JSON.parse(read("kvraft/dist/sbom.cdx.json"));
const listed = [metadata.component, ...components].map(({ purl }) => decodeURIComponent(purl.replace("pkg:npm/", "")));

assert.deepEqual(new Set(listed), new Set([...inlined, ...installed]));
console.log(`it lists all ${components.length} libraries`);
