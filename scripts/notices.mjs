// The names, versions and licences of the packages that the build inlines.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

export const NOTICES_FILE = "THIRD-PARTY-NOTICES.md";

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
