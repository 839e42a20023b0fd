// The visualizer's colours and font, for its canvases, SVG and CSS.

/** The page's colours, each for the dark and the light theme. page.css gets them as variables. */
const COLORS = {
  background: ["#10151c", "#ffffff"],
  panel: ["#151c25", "#f5f7fa"],
  raised: ["#1e2833", "#e9eef3"],
  line: ["#243040", "#dde4ec"],
  text: ["#dbe3ec", "#1c2733"],
  dim: ["#8493a5", "#67788a"],
  cursor: ["#f4f7fa", "#101820"],
  bad: ["#ff5d5d", "#d42c2c"],
  fault: ["#f0885e", "#d9622f"],
  diverge: ["#c58af9", "#7e3fc0"],
  operation: ["#3f8f73", "#5fb796"],
  unknown: ["#b98a2f", "#d9a63c"],
  compacted: ["#465364", "#b9c4d0"],
  term: ["#6cc28b", "#2f8f56"],
  "on-term": ["#0b0f14", "#ffffff"],
  // The colours of the message classes.
  vote: ["#f2c14e", "#b98500"],
  append: ["#62aef0", "#1f78d1"],
  heartbeat: ["#56677b", "#a9b6c4"],
  snapshot: ["#c79bf2", "#8a4fd0"],
  client: ["#56c596", "#157a52"],
} as const;
/** The colours through which Raft's terms cycle, for the dark and the light theme. */
const TERMS = [
  ["#6aa7e8", "#e3b04b", "#6cc28b", "#cf8bd6", "#4fc0c4", "#e58e73", "#a79cf0", "#b5bd5a"],
  ["#2f74bd", "#b07a10", "#2f8f56", "#9a4ba3", "#12868b", "#bd5a3c", "#6757cc", "#7a8220"],
] as const;

export type Theme = Readonly<Record<keyof typeof COLORS, string>> & { readonly terms: readonly string[] };

export function themeOf(isDark: boolean): Theme {
  const column = isDark ? 0 : 1;
  const colors = Object.entries(COLORS).map(([name, pair]) => [name, pair[column]]);
  return { ...(Object.fromEntries(colors) as Record<keyof typeof COLORS, string>), terms: TERMS[column] };
}

/** Defines the colours as CSS variables, such as `--text`. */
export function defineColors({ style }: HTMLElement): void {
  for (const [name, [dark, light]] of Object.entries(COLORS)) {
    style.setProperty(`--${name}`, `light-dark(${light}, ${dark})`);
  }
  // The legend shows the colours of the first four terms side by side.
  const stripes = [1, 2, 3, 4].map((term) => `${termPaint(term)} 0 ${term * 25}%`);
  style.setProperty("--terms", `linear-gradient(to right, ${stripes.join(", ")})`);
}

export function termColor(theme: Theme, term: number): string {
  return term <= 0 ? theme.dim : (theme.terms[term % theme.terms.length] as string);
}

/** Returns a term's colour as a CSS value that follows the current theme. */
export function termPaint(term: number): string {
  if (term <= 0) return "var(--dim)";
  const [dark, light] = TERMS.map((colors) => colors[term % colors.length]);
  return `light-dark(${light}, ${dark})`;
}

export const FONT = "system-ui, -apple-system, 'Segoe UI', Roboto, 'Liberation Sans', sans-serif";
