/**
 * Shrinks a failing input by delta debugging (Zeller and Hildebrandt): it leaves out halves, then quarters, down to
 * single parts. `stillFails` runs a candidate with the parts that are left, and adopts it if it fails in the same way.
 */
export async function ddmin<T>(
  parts: readonly T[],
  stillFails: (parts: readonly T[]) => Promise<boolean>,
  isOver: () => boolean,
): Promise<void> {
  let left = parts;
  if (left.length > 0 && (await stillFails([]))) return;
  for (let size = Math.ceil(left.length / 2); size >= 1 && left.length > 0 && !isOver();) {
    let isSmaller = false;
    for (let at = 0; at < left.length && !isOver();) {
      const without = [...left.slice(0, at), ...left.slice(at + size)];
      if (await stillFails(without)) {
        left = without;
        isSmaller = true;
      } else {
        at += size;
      }
    }
    if (size === 1 && !isSmaller) break;
    size = isSmaller ? Math.min(size, Math.ceil(left.length / 2)) : Math.floor(size / 2);
  }
}
