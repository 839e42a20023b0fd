// Generates the third-party notices and the SBOM for build.mjs: the names, versions and licences of the packages that
// the build inlines, and of those that npm installs.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

export const NOTICES_FILE = "THIRD-PARTY-NOTICES.md";
export const SBOM_FILE = "dist/sbom.cdx.json";

const PACKAGE_FOLDER = /^.*\/node_modules\/(?:@[^/]+\/)?[^/]+/;

/** Returns the packages that these modules belong to, sorted by name. */
function packagesOf(moduleIds) {
  const folders = moduleIds.flatMap((id) => PACKAGE_FOLDER.exec(id.replaceAll("\\", "/"))?.[0] ?? []);
  return [...new Set(folders)].map(readPackage).toSorted((a, b) => a.name.localeCompare(b.name, "en"));
}

function readPackage(folder) {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  const file = readdirSync(folder).find((each) => /^licen[cs]e/i.test(each));
  if (file === undefined || license === undefined) throw new Error(`${folder} has no licence, so it cannot be inlined`);
  const text = readFileSync(join(folder, file), "utf8").replaceAll("\r\n", "\n").trim();
  return { name, version, license, text };
}

/** Returns the licences of all packages in a bundle, as a comment that ships with it. */
export function licensesOf({ moduleIds }) {
  const texts = packagesOf(moduleIds).map(({ name, version, text }) => `${name}@${version}\n\n${text}`);
  return texts.length === 0 ? "" : `/*!\n${texts.join("\n\n").replaceAll("*/", "* /")}\n*/`;
}

/** Returns the text of the notices file, given the modules of all bundles. */
export function noticesOf(moduleIds) {
  const packages = packagesOf(moduleIds);
  const parts = [
    "# Third-party notices",
    "kvraft contains copies of these packages. `npm run build` generates this file.",
    packages.map(({ name, version, license }) => `- ${name}@${version} (${license})`).join("\n"),
    ...packages.map(({ name, text }) => `## ${name}\n\n\`\`\`text\n${text}\n\`\`\``),
  ];
  return `${parts.join("\n\n")}\n`;
}

function componentOf({ name, version, license }) {
  const purl = `pkg:npm/${name.replace("@", "%40")}@${version}`;
  return { type: "library", "bom-ref": purl, name, version, purl, licenses: [{ expression: license }] };
}

/**
 * Returns a CycloneDX list of the inlined and the installed libraries. It has no date or serial, so builds are equal.
 */
export function sbomOf(moduleIds) {
  const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8"));
  const installed = Object.entries(packages)
    .filter(([folder, { dev }]) => folder !== "" && !dev)
    .map(([folder, locked]) => ({ name: folder.split("node_modules/").at(-1), ...locked }));
  const components = [...packagesOf(moduleIds), ...installed].map(componentOf);
  const sbom = {
    bomFormat: "CycloneDX",
    specVersion: "1.5",
    version: 1,
    metadata: { component: componentOf(JSON.parse(readFileSync("package.json", "utf8"))) },
    components: [...new Map(components.map((each) => [each.purl, each])).values()],
  };
  return `${JSON.stringify(sbom, null, 2)}\n`;
}
