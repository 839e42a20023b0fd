// Supplies the dashboard's HTML to the HTTP port (http.ts).
//
// The build replaces this module with one that holds the page as a string, so that an application's bundler includes
// the page. This version runs only from the sources.

import { readFile } from "node:fs/promises";

/** Returns the HTML of the status page. */
export async function statusPage(): Promise<string> {
  for (const candidate of ["page.html", "../../../dist/server/node/monitoring/page.html"]) {
    try {
      return await readFile(new URL(candidate, import.meta.url), "utf8");
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    }
  }
  return "<!doctype html><title>kvraft</title><p>The page is not built; run <code>npm run build</code> first.";
}
