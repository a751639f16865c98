/** Checks the text that users read: the documentation, and the messages in the code. */
import type { Problems, Tree } from "./tree.ts";

const COLUMNS_MAX = 120;

/** Paraphrases that are never the right word here, each with the standard term. */
const replacements: readonly (readonly [RegExp, string])[] = [
  [/\b(?:some|any|every|no)body\b|\bwhoever\b/i, "name the actor"],
  [/\bfor good\b/i, 'write "permanently"'],
  [/\banew\b/i, 'write "again"'],
  [/\bby itself\b/i, 'write "automatically"'],
  [/\bgo(?:es)? on\b/i, 'write "continue"'],
  [/(?<!connection )\brefus(?:es?|ed|als?)\b/i, 'write "reject"'],
  [/\bmend(?:s|ed)?\b/i, 'write "fix"'],
  [/\bprocessor time\b/i, 'write "CPU time"'],
  [/\bdata folders?\b/i, 'write "data directory"'],
  [/\bmust be a text\b/i, 'write "string"'],
];

const isUserPage = (path: string): boolean =>
  /^(?:[A-Z]+\.md|docs\/.*\.md)$/.test(path) && !/^docs\/(?:adr|internals)\//.test(path);
const isProductCode = (path: string): boolean =>
  /^(?:src|console|lab)\/.*\.tsx?$/.test(path) && !/\.test\.ts$|\/testing\//.test(path);

/** The page's lines with their numbers, without code blocks. */
function proseLines(markdown: string): readonly (readonly [number, string])[] {
  let isCode = false;
  return markdown.split("\n").flatMap((line, index) => {
    if (line.trimStart().startsWith("```")) isCode = !isCode;
    return isCode ? [] : [[index + 1, line] as const];
  });
}

/** The string literals that are sentences, and so messages. Assertions are for developers, and do not count. */
function messageLines(source: string): readonly (readonly [number, string])[] {
  return source.split("\n").flatMap((line, index) => {
    if (/^\s*(?:\*|\/\*|\/\/)|\bassert\(/.test(line)) return [];
    const literals = line.replace(/ \/\/ .*/, "").match(/"(?:[^"\\]|\\.)*"|`[^`]*`/g) ?? [];
    const texts = literals.map((literal) => literal.replace(/\$\{[^}]*\}/g, "x"));
    return texts.filter((text) => /\w \w+ \w/.test(text)).map((text) => [index + 1, text] as const);
  });
}

export function nonStandardTerms(tree: Tree): Problems {
  return [...tree].flatMap(([path, text]) => {
    // Code spans are names, and links to tests quote their titles.
    const lines = isUserPage(path)
      ? proseLines(text).map(
          ([number, line]) => [number, line.replace(/`[^`]*`|\[[^\]]*\]\(\S*\.test\.ts\)/g, "")] as const,
        )
      : isProductCode(path)
        ? messageLines(text)
        : [];
    return lines.flatMap(([number, line]) =>
      replacements.flatMap(([pattern, advice]) => {
        const found = pattern.exec(line)?.[0];
        return found === undefined ? [] : [`${path}:${number}: "${found}": ${advice}`];
      }),
    );
  });
}

/** Prose in handwritten user documentation. Table rows and lines that are a single link cannot be wrapped. */
export function longLines(tree: Tree): Problems {
  return [...tree]
    .filter(([path, text]) => isUserPage(path) && !text.includes("<!-- Written by"))
    .flatMap(([path, text]) =>
      proseLines(text)
        .filter(([, line]) => line.length > COLUMNS_MAX && !/^(?:\||<!--|!?\[[^\]]*\]\(\S*\)$)/.test(line))
        .map(([number]) => `${path}:${number}: longer than ${COLUMNS_MAX} columns`),
    );
}
