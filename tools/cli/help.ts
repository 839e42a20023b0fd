// The layout of `kvraft --help` and of each command's help, as a configuration for Commander.

import { Help, type HelpConfiguration } from "commander";

export const HELP_HEADING = "Get help:";

const WIDTH = 80;
/** A longer flag gets a line of its own. Commander stops wrapping if the flags leave too little room beside them. */
const MAX_TERM_WIDTH = 30;

/** Fits the lists of commands and flags into 80 columns. */
export const HELP_LAYOUT: HelpConfiguration = {
  helpWidth: WIDTH,
  subcommandTerm: (command) => [command.name(), ...command.aliases()].join("|"),
  formatItem(term, termWidth, description, helper) {
    const width = Math.min(termWidth, MAX_TERM_WIDTH);
    const item = (label: string): string => Help.prototype.formatItem.call(helper, label, width, description, helper);
    return term.length > width ? `  ${term}\n${item("")}` : item(term);
  },
};

/** Wraps the text below the flags. An indented line is a row of a table, and continues under its last column. */
export function wrapFooter(footer: string): string {
  const help = Object.assign(new Help(), { minWidthToWrap: 1 });
  // A line that ends within a sentence is joined with the next.
  const joined = footer.replace(/(?<=^\S.*[^.:\n])\n(?=[a-z])/gm, " ");
  return joined.replace(/^( .* {2}| *)(.+)$/gm, (_, head: string, text: string) => {
    const wrapped = help.boxWrap(text, WIDTH - head.length);
    return head + wrapped.replaceAll("\n", `\n${" ".repeat(head.length)}`);
  });
}
