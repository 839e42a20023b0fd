import { expect, onTestFinished, vi } from "vitest";

/**
 * Keeps the warnings of the running test out of the output. The test fails unless each has one of these texts, and each
 * text occurs.
 */
export function expectWarnings(...texts: string[]): void {
  // A story calls this for each of its seeds.
  if (vi.isMockFunction(Reflect.get(process, "emitWarning"))) return;
  const spy = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => {
    const warnings = spy.mock.calls.map(([warning]) => String(warning));
    spy.mockRestore();
    const found = warnings.map((warning) => texts.find((text) => warning.includes(text)) ?? warning);
    expect(new Set(found)).toEqual(new Set(texts));
  });
}
