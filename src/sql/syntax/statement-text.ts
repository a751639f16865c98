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
const WORD = new RegExp(`^[${LETTER}]`);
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
  for (let depth = 1; depth > 0;) {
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
  for (let at = 0; at < text.length;) {
    const token = tokenAt(text, at);
    if (token.type === "parameter") number = Math.max(number, Number(token.text.slice(1)));
    tokens.push(token);
    at += token.text.length;
  }
  return tokens.map((token) => (token.type === "constant" ? { type: "parameter", text: `$${++number}` } : token));
}

const ROLE_COMMAND = /^(?:create|alter) (?:role|user|group)$/;

/**
 * Removes the value of `SET app.key TO value`, which may be a name. It is also a clause of ALTER DATABASE, ALTER ROLE
 * and CREATE FUNCTION. Also removes a role's password that lacks its single quotes.
 */
function withoutCustomValues(tokens: readonly TextToken[]): string {
  let result = "";
  let command: string | undefined;
  let object: string | undefined;
  let previous = "";
  let state: "other" | "name" | "custom-name" | "value" = "other";
  for (const { type, text } of tokens) {
    if (text === ";") [command, object, previous, state] = [undefined, undefined, "", "other"];
    if (state !== "value" && previous === "password" && ROLE_COMMAND.test(`${command} ${object}`)) {
      if (type === "parameter") previous = "";
      else if (type === "other" && text.toLowerCase() !== "null") [state, result] = ["value", `${result}…`];
    }
    if (state === "value") continue;
    result += type === "comment" ? " " : text;
    if (type !== "other" || text === ";") continue;
    const word = text.toLowerCase();
    if (command !== undefined) object ??= word;
    command ??= word;
    // Two adjacent words are not one name, as in SET DATA TYPE s.t.
    const followsWord = WORD.test(previous) && !["set", "local", "session"].includes(previous);
    if (followsWord && WORD.test(word) && word !== "to") state = "other";
    previous = word;
    if (state === "custom-name" && (word === "=" || word === "to")) [state, result] = ["value", `${result} …`];
    else if (state === "name" && word.includes(".")) state = "custom-name";
    else if (["(", ",", "=", "to"].includes(word)) state = "other";
    else if (state === "other" && word === "set" && ["set", "alter", "create"].includes(command)) state = "name";
  }
  return result;
}

/** One line without constants and comments, for readers who may not see data: logs, monitoring and bug reports. */
export const redactedStatement = (text: string): string =>
  withoutCustomValues(normalizedTokens(text)).replaceAll(/\s+/g, " ").trim().toWellFormed();

/** The start of the text. It is redacted if any part may set the password of a role, also in a DO block. */
export function startWithoutPasswords(text: string, length: number): string {
  const start = text.slice(0, length);
  return /\bpassword\b/i.test(text) && /\b(?:create|alter)\b/i.test(text) && /\b(?:role|user|group)\b/i.test(text)
    ? redactedStatement(start)
    : start;
}
