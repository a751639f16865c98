/** Checks the wording of the documentation, of the messages in the code, and of the comments in `src/` and the tools. */
import type { Problems, Tree } from "./tree.ts";

const COLUMNS_MAX = 120;

/** Paraphrases that are never the right word here, each with the standard term. */
const replacements: readonly (readonly [RegExp, string])[] = [
  [/\b(?:some|any|every|no)body\b|\bwhoever\b/i, "name the actor"],
  [/\bfor good\b/i, 'write "permanently"'],
  [/\bfor ever\b/i, 'write "forever"'],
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
  /^(?:[A-Z]+\.md|docs\/.*\.md)$/.test(path) && !path.startsWith("docs/internals/");
const isProductCode = (path: string): boolean =>
  /^(?:src|console|lab)\/.*\.tsx?$/.test(path) && !/\.test\.ts$|\/testing\//.test(path);
const isSource = (path: string): boolean => /^src\/.*\.ts$/.test(path) && !path.endsWith(".test.ts");
const isTool = (path: string): boolean => /^(?:bench|scripts|test\/mutants)\/.*\.ts$/.test(path);

type Lines = readonly (readonly [number, string])[];

/** The page's lines with their numbers, without code blocks. */
function proseLines(markdown: string): Lines {
  let isCode = false;
  return markdown.split("\n").flatMap((line, index) => {
    if (line.trimStart().startsWith("```")) isCode = !isCode;
    return isCode ? [] : [[index + 1, line] as const];
  });
}

/** The string literals that are sentences, and so messages. Assertions are for developers, and do not count. */
function messageLines(source: string): Lines {
  return source.split("\n").flatMap((line, index) => {
    if (/^\s*(?:\*|\/\*|\/\/)|\bassert\(/.test(line)) return [];
    const literals = line.replace(/ \/\/ .*/, "").match(/"(?:[^"\\]|\\.)*"|`[^`]*`/g) ?? [];
    const texts = literals.map((literal) => literal.replace(/\$\{[^}]*\}/g, "x"));
    return texts.filter((text) => /\w \w+ \w/.test(text)).map((text) => [index + 1, text] as const);
  });
}

/** The comments by line, including those that follow code, without the examples in code blocks. */
function commentLines(source: string): Lines {
  let isCode = false;
  return source.split("\n").flatMap((line, index) => {
    if (/^\s*\* ```/.test(line)) isCode = !isCode;
    if (isCode) return [];
    const comment = /^\s*(?:\*[ /]|\/\*|\/\/)/.test(line)
      ? line
      : / \/[/*].*/.exec(line.replace(/"(?:[^"\\]|\\.)*"|`[^`]*`/g, ""))?.[0];
    return comment === undefined ? [] : [[index + 1, comment] as const];
  });
}

/** Code spans are names, and links to tests quote their titles. */
const withoutQuotes = (lines: Lines): Lines =>
  lines.map(([number, line]) => [number, line.replace(/`[^`]*`|\[[^\]]*\]\(\S*\.test\.ts\)/g, "")]);

export function nonStandardTerms(tree: Tree): Problems {
  return [...tree].flatMap(([path, text]) => {
    const lines = [
      ...(isUserPage(path) ? withoutQuotes(proseLines(text)) : []),
      ...(isProductCode(path) ? messageLines(text) : []),
      ...(isSource(path) || isTool(path) ? withoutQuotes(commentLines(text)) : []),
    ];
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

/** Lines with a comment in `src/`, which the formatter does not wrap. A lint directive must stay on one line. */
export function longComments(tree: Tree): Problems {
  return [...tree]
    .filter(([path]) => isSource(path))
    .flatMap(([path, text]) => {
      const lines = text.split("\n");
      return commentLines(text)
        .filter(
          ([number, comment]) => (lines[number - 1] ?? "").length > COLUMNS_MAX && !/\/[/*] oxlint-/.test(comment),
        )
        .map(([number]) => `${path}:${number}: longer than ${COLUMNS_MAX} columns`);
    });
}
