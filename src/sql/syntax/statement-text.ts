/**
 * Removes the constants from the text of a statement. It needs no parser, so the text may be truncated or invalid.
 * Source  section 4.1 of PostgreSQL's documentation (lexical structure).
 *
 * statement-text/no-constants. The result contains no part of a string or numeric constant. So the scanner must agree
 *     with PostgreSQL's on where strings, quoted names and comments end: after a wrong end it would copy the contents
 *     of a string as if they were names.
 */

export interface TextToken {
  readonly type: "space" | "comment" | "constant" | "parameter" | "other";
  readonly text: string;
}

const LETTER = String.raw`a-z_\u0080-\uffff`;
const LINE_COMMENT = String.raw`--[^\n\r]*`;
/** Two strings with a line break between them are one constant, and the second has the escapes of the first. */
const CONTINUED = String.raw`'[ \t\f]*(?:${LINE_COMMENT})?[\n\r](?:[ \t-\r]|${LINE_COMMENT}[\n\r])*'`;

/** An unterminated token extends to the end of the text. */
const TOKEN = new RegExp(
  [
    String.raw`(?<space>[ \t-\r]+)|(?<comment>${LINE_COMMENT}|/\*)`,
    String.raw`(?<constant>e'(?:[^'\\]+|\\[^]?|''|${CONTINUED})*'?|(?:[bxn]|u&)?'(?:[^']+|'')*'?`,
    String.raw`0[xob][\da-f_]+|(?:\d[\d_]*\.?[\d_]*|\.\d[\d_]*)(?:e[+-]?\d+)?)`,
    String.raw`(?<tag>\$(?:[${LETTER}][${LETTER}\d]*)?\$)|(?<parameter>\$\d+)`,
    String.raw`"[^"]*"?|[${LETTER}][${LETTER}\d$]*|[^]`,
  ].join("|"),
  "iy",
);

/** `from`: the position after the opening delimiter. Block comments nest. */
function endOfComment(text: string, from: number): number {
  const delimiter = /\/\*|\*\//g;
  delimiter.lastIndex = from;
  for (let depth = 1; depth > 0; ) {
    const found = delimiter.exec(text);
    if (found === null) return text.length;
    depth += found[0] === "/*" ? 1 : -1;
  }
  return delimiter.lastIndex;
}

function tokenAt(text: string, at: number): TextToken {
  TOKEN.lastIndex = at;
  const { 0: token, groups = {} } = TOKEN.exec(text) as RegExpExecArray; // the last alternative matches any character
  const after = at + token.length;
  if (token === "/*") return { type: "comment", text: text.slice(at, endOfComment(text, after)) };
  if (groups["tag"] !== undefined) {
    const end = text.indexOf(token, after);
    return { type: "constant", text: text.slice(at, end < 0 ? undefined : end + token.length) };
  }
  const type = (["space", "comment", "constant", "parameter"] as const).find((it) => groups[it] !== undefined);
  return { type: type ?? "other", text: token };
}

/** The tokens of the text, with a parameter in place of each constant. These are numbered after the text's own. */
export function normalizedTokens(text: string): readonly TextToken[] {
  const tokens: TextToken[] = [];
  let number = 0;
  for (let at = 0; at < text.length; ) {
    const token = tokenAt(text, at);
    if (token.type === "parameter") number = Math.max(number, Number(token.text.slice(1)));
    tokens.push(token);
    at += token.text.length;
  }
  return tokens.map((token) => (token.type === "constant" ? { type: "parameter", text: `$${++number}` } : token));
}

/** The value of `SET app.key TO value` needs no quotes. */
const CUSTOM_SETTING = /((?:^|; ?)set (?:local |session )?[^ =;]+\.[^ =;]+ ?(?:=|to\b))[^;]*/gi;

/** One line without constants and comments, for readers who may not see data: logs, monitoring and bug reports. */
export function redactedStatement(text: string): string {
  const parts = normalizedTokens(text).map(({ type, text: part }) => (type === "comment" ? " " : part));
  const line = parts.join("").replaceAll(/\s+/g, " ").trim();
  return line.replaceAll(CUSTOM_SETTING, "$1 …").toWellFormed();
}

/** Redacts SQL that may set the password of a role, also in a DO block. Other SQL is unchanged. */
export const withoutPasswords = (text: string): string =>
  /\bpassword\b/i.test(text) && /\b(?:create|alter)\b/i.test(text) && /\b(?:role|user|group)\b/i.test(text)
    ? redactedStatement(text)
    : text;
