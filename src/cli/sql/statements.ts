/**
 * Splits SQL input into statements at semicolons that are not inside of quotes, comments or BEGIN ATOMIC … END.
 * Source  chapter 4.1 of PostgreSQL's documentation: strings, dollar quotes, nested comments.
 */

const WORD = /[A-Za-z_\P{ASCII}][\w$\P{ASCII}]*/uy;
const LINE_END = /[\r\n]/g;

/** The complete statements, and the incomplete remainder. */
export function splitStatements(text: string): { readonly statements: readonly string[]; readonly rest: string } {
  const statements: string[] = [];
  let start = 0;
  let previous = ""; // the last word or punctuation mark
  let depth = 0; // of BEGIN ATOMIC, and of each CASE inside it
  for (let at = 0; at < text.length;) {
    const end = skipQuoted(text, at);
    if (end === undefined) return { statements, rest: text.slice(start) }; // a quote is still open
    if (end > at) {
      if (!/^[-/]/.test(text.charAt(at))) previous = ""; // a quote, not a comment
      at = end;
      continue;
    }
    WORD.lastIndex = at;
    const written = WORD.exec(text)?.[0];
    if (written !== undefined) {
      const word = written.toLowerCase();
      const keyword = text[at - 1] === "." || previous === "as" ? "" : word; // a column may have any name
      if (depth === 0 ? previous === "begin" && keyword === "atomic" : keyword === "case") depth++;
      else if (depth > 0 && keyword === "end") depth--;
      previous = keyword;
      at += written.length;
      continue;
    }
    if (text[at] === ";" && depth === 0) {
      const statement = text.slice(start, at).trim();
      if (statement !== "") statements.push(statement);
      start = at + 1;
    }
    if (/\S/.test(text.charAt(at))) previous = text.charAt(at);
    at++;
  }
  return { statements, rest: text.slice(start) };
}

/**
 * The line of an error, from 1, in the statement that begins at `text[start]`. `position` counts its characters from 1,
 * as the server does. Without one, it is the line of the first word after any comments.
 */
export function lineOfError(text: string, start: number, position: number | undefined): number {
  let at = start;
  if (position === undefined) {
    while (/^(?:\s|--|\/\*)/.test(text.slice(at, at + 2))) at = Math.max(at + 1, skipQuoted(text, at) ?? text.length);
  } else for (let i = 1; i < position && at < text.length; i++) at += (text.codePointAt(at) ?? 0) > 0xff_ff ? 2 : 1;
  return text.slice(0, at).split(/\r\n?|\n/).length;
}

/** The same statements on one line, without comments. undefined: a quote is open, or has a line break in it. */
export function oneLine(text: string): string | undefined {
  let line = "";
  for (let at = 0; at < text.length;) {
    const end = skipQuoted(text, at);
    if (end === undefined) return undefined;
    const part = text.slice(at, Math.max(end, at + 1));
    at += part.length;
    if (/^(\s|--|\/\*)/.test(part)) line += line.endsWith(" ") ? "" : " ";
    else if (part.includes("\n")) return undefined;
    else line += part;
  }
  return line.trim();
}

/** The end of the quoted string or comment at `at`; `at` if none begins there; undefined if it is unterminated. */
function skipQuoted(text: string, at: number): number | undefined {
  const after = (found: number, length: number): number | undefined => (found < 0 ? undefined : found + length);
  switch (text[at]) {
    case "'": {
      const hasEscapes = /(^|[^\w$])[eE]$/.test(text.slice(Math.max(0, at - 2), at));
      for (let i = at + 1; i < text.length; i++) {
        if (hasEscapes && text[i] === "\\") i++;
        else if (text.startsWith("''", i)) i++;
        else if (text[i] === "'") return i + 1;
      }
      return undefined;
    }
    case '"':
      return after(text.indexOf('"', at + 1), 1);
    case "-":
      if (text[at + 1] !== "-") return at;
      LINE_END.lastIndex = at;
      return LINE_END.exec(text)?.index ?? text.length;
    case "/":
      return text[at + 1] === "*" ? endOfComment(text, at) : at;
    case "$": {
      const tag = /^\$([A-Za-z_\P{ASCII}][\w\P{ASCII}]*)?\$/u.exec(text.slice(at, at + 70))?.[0];
      return tag === undefined ? at : after(text.indexOf(tag, at + tag.length), tag.length);
    }
    default:
      return at;
  }
}

function endOfComment(text: string, from: number): number | undefined {
  let depth = 0;
  for (let at = from; at < text.length; at++) {
    const pair = text.slice(at, at + 2);
    if (pair === "/*") depth++;
    else if (pair === "*/" && --depth === 0) return at + 2;
    if (pair === "/*" || pair === "*/") at++;
  }
  return undefined;
}
