/**
 * Citations that a reader cannot follow: of a numbered trap or bug class without a heading in the page that lists them, and of documents that
 * are not in this repository.
 */
import type { Tree } from "./tree.ts";

const TRAPS = "docs/internals/two-phase-commit.md";
const BUG_CLASSES = "test/scenario/README.md";

/** One line a citation without a target: file, line, and what is cited. */
export function citationsWithoutTarget(tree: Tree): readonly string[] {
  const traps = headingNumbers(tree.get(TRAPS) ?? "", "Trap");
  const classes = headingNumbers(tree.get(BUG_CLASSES) ?? "", "Class");
  const found: string[] = [];
  for (const [path, text] of tree) {
    if (!/^(src|test|scripts|bench|examples|docs)\/.*\.(ts|md|txt)$/.test(path) || path.startsWith("test/repository/"))
      continue;
    for (const [index, line] of text.split("\n").entries()) {
      const report = (cited: string, where: string): void => {
        found.push(`${path}:${index + 1}: cites "${cited}", which is not in ${where}`);
      };
      for (const [cited, number] of line.matchAll(/\btrap (\d+)\b/gi))
        if (!traps.has(Number(number))) report(cited, TRAPS);
      for (const [cited, number] of line.matchAll(/\bbug class (\d+)\b/gi)) {
        if (!classes.has(Number(number))) report(cited, BUG_CLASSES);
      }
      for (const [cited] of line.matchAll(
        /\bthe design(?:'s| document|, section| section)|\bDESIGN\b|\bdesign section\b/g,
      )) {
        report(cited, "this repository");
      }
      for (const [cited, page, anchor] of line.matchAll(/\bdesign\/([\w-]+\.md)#([\w-]+)/g)) {
        const headings = tree.get(`docs/design/${page}`)?.toLowerCase().replaceAll(" ", "-");
        if (headings?.includes(`\n##-${anchor}\n`) !== true) report(cited, "docs/design");
      }
      for (const [cited, page] of line.matchAll(/\breference\/([\w-]+\.md)/g)) {
        if (!tree.has(`docs/reference/${page}`)) report(cited, "docs/reference");
      }
    }
  }
  return found;
}

function headingNumbers(text: string, word: string): ReadonlySet<number> {
  return new Set([...text.matchAll(new RegExp(`^#+ ${word} (\\d+)\\b`, "gm"))].map(([, number]) => Number(number)));
}
