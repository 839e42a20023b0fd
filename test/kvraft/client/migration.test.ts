// @module-tag slow
// Runs the guide's recipe for changing the shape of stored JSON, as printed.

import { expect, test } from "vitest";

import { type Clerk, makeClerk, parseJSON } from "../../../kvraft/index.js";
import { readText } from "../../harness/documents.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";

const [recipe] = /^async function migrateProducts[^]*?^}$/m.exec(readText("docs/use/node.md"))!;
const { default: recipeFor } = await import(
  `data:text/javascript,${encodeURIComponent(`export default (kv, parseJSON) => ${recipe}`)}`
);

interface Product {
  readonly price?: number;
  readonly cents?: number;
  readonly sold: number;
}

const KEYS = Array.from({ length: 1300 }, (_, id) => `products/${1000 + id}`);
const EXPIRING = KEYS[700]!;

async function fill(clerk: Clerk): Promise<void> {
  await Promise.all(KEYS.map((key, id) => clerk.putJSON(key, { price: id, sold: 0 })));
  await clerk.touch(EXPIRING, 3_600_000);
}

/** Keeps the product's shape, so that only the recipe converts it. */
function sell(clerk: Clerk, key: string): Promise<void> {
  return clerk.transaction(async (tx) => {
    const product = (await tx.getJSON<Product>(key))!;
    tx.putJSON(key, { ...product, sold: product.sold + 1 }, { keepTtl: true });
  });
}

async function productsOf(clerk: Clerk): Promise<Product[]> {
  const { entries } = await clerk.list("products/");
  return entries.map((entry) => parseJSON<Product>(entry));
}

test.each([
  ["before", 500],
  ["after", 1000],
])("a migration that crashes %s its second commit converts each key once, and loses no update", (when, converted) =>
  clerkStory(1, {}, async ({ runtime, cluster, clerk: writer }) => {
    await fill(writer);
    const sold = KEYS.map(() => 0);

    // The writer changes a page between the recipe's read and its commit, in the first two attempts.
    const migrate = async (crashingPage?: number): Promise<void> => {
      const clerk = makeClerk(cluster.clientEnds(), { runtime });
      let page = 0;
      const transaction: Clerk["transaction"] = async (body) => {
        let attempts = 0;
        const isCrashing = page === crashingPage;
        const result = await clerk.transaction(async (tx) => {
          const returned = await body(tx);
          if (attempts++ < 2) {
            const id = page * 500 + attempts;
            await sell(writer, KEYS[id]!);
            sold[id]!++;
          } else if (isCrashing && when === "before") {
            throw new Error("crash");
          }
          return returned;
        });
        if (isCrashing) throw new Error("crash");
        page++;
        return result;
      };
      await recipeFor({ transaction }, parseJSON)();
    };

    await expect(migrate(1)).rejects.toThrow("crash");
    cluster.shutdownAll();
    cluster.startAll();
    expect((await productsOf(writer)).filter(({ cents }) => cents !== undefined)).toHaveLength(converted);

    await migrate();
    expect(sold.reduce((sum, count) => sum + count)).toBeGreaterThanOrEqual(8);
    expect(await productsOf(writer)).toEqual(KEYS.map((_, id) => ({ cents: id * 100, sold: sold[id] })));
    expect(await writer.entry(EXPIRING)).toMatchObject({ ttlMs: 3_600_000 });

    const { revision } = await writer.list("none/");
    await recipeFor(writer, parseJSON)();
    expect(await writer.list("none/")).toMatchObject({ revision });
  }),
);
