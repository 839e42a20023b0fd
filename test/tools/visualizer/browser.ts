import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

import { chromium, type Browser, type BrowserContextOptions, type Page } from "playwright-core";

/** The headless shell comes first, because it opens a page in a third of the time. */
const PLACES = [
  "/usr/bin/chromium-headless-shell",
  "/usr/bin/chromium",
  "/usr/bin/chromium-browser",
  "/usr/bin/google-chrome",
];

function chromiumPath(): string {
  const path = process.env["CHROMIUM"] ?? PLACES.find((place) => existsSync(place));
  if (path === undefined) {
    throw new Error("these tests need Chromium: apt-get install chromium-headless-shell, or set CHROMIUM to its path");
  }
  return path;
}

/**
 * Waits until the page has drawn. It draws in animation frames, so right after an input it still shows its previous
 * state.
 */
export async function drawn(page: Page): Promise<void> {
  await page.evaluate("new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))");
}

/** Presses keys in order, and waits until the page shows the effect of each. */
export async function press(page: Page, ...keys: string[]): Promise<void> {
  for (const key of keys) {
    await page.keyboard.press(key);
    await drawn(page);
  }
}

/** A headless browser, and a folder for the pages that it opens. */
export class Chromium {
  readonly folder = mkdtempSync(join(tmpdir(), "kvraft-pages-"));
  readonly #browser: Browser;
  #count = 0;

  private constructor(browser: Browser) {
    this.#browser = browser;
  }

  static async start(): Promise<Chromium> {
    const quiet = ["--disable-background-networking", "--disable-component-update", "--disable-sync"];
    const args = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", ...quiet];
    return new Chromium(await chromium.launch({ executablePath: chromiumPath(), headless: true, args, timeout: 0 }));
  }

  /** Writes a page to a file, and returns its URL. */
  save(html: string): string {
    const file = join(this.folder, `${++this.#count}.html`);
    writeFileSync(file, html);
    return pathToFileURL(file).href;
  }

  /**
   * Opens a page from a file. What it writes to the console as an error, and whatever it asks the network for, is kept.
   */
  async open(
    html: string,
    hash = "",
    device: BrowserContextOptions = {},
    beforeLoad?: (page: Page) => Promise<unknown>,
  ): Promise<{ page: Page; errors: string[]; requests: string[] }> {
    const url = this.save(html);
    const page = await this.#browser.newPage({
      viewport: { width: 1280, height: 800 },
      colorScheme: "dark",
      ...device,
    });
    // Playwright's timeouts would count waits for a core. The test's own timeout ends a hang.
    page.setDefaultTimeout(0);
    const errors: string[] = [];
    const requests: string[] = [];
    page.on("pageerror", (error) => errors.push(String(error)));
    page.on("console", (message) => message.type() === "error" && errors.push(message.text()));
    page.on("request", (request) => request.url().startsWith(url) || requests.push(request.url()));
    await beforeLoad?.(page);
    await page.goto(url + hash);
    await drawn(page);
    return { page, errors, requests };
  }

  /** A page that is left playing would take processor time from all later tests. */
  async closePages(): Promise<void> {
    await Promise.all(this.#browser.contexts().map((context) => context.close()));
  }

  async stop(): Promise<void> {
    await this.#browser.close();
    rmSync(this.folder, { recursive: true });
  }
}
