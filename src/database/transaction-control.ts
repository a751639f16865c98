/**
 * Finds the statements of a PostgreSQL script that begin or end a transaction, without parsing it.
 * Source  PostgreSQL's manual, section 4.1 (lexical structure).
 */

const CANDIDATE = /(?:^|;|\*\/|[\n\r])[ \t\f\v]*(?:begin|start|commit|end|rollback|abort|prepare)\b/i;
const WORD = /[\w\u0080-\uffff][\w$\u0080-\uffff]*/y;
const DOLLAR_QUOTE = /\$(?:[A-Za-z_\u0080-\uffff][\w\u0080-\uffff]*)?\$/y;
const LINE_COMMENT = /--[^\n\r]*/y;
/** A string continues after white space that contains a line break. */
const CONTINUATION = /'[ \t\f\v]*(?:--[^\n\r]*)?[\n\r](?:[ \t\n\r\f\v]|--[^\n\r]*[\n\r])*'/y;
const ROUTINE = /^CREATE (?:OR REPLACE )?(?:FUNCTION|PROCEDURE)\b/;
const CONTROL = /^(?:BEGIN|START TRANSACTION|COMMIT|END|ABORT|PREPARE TRANSACTION|ROLLBACK(?!(?: \w+)? TO\b))\b/;

/**
 * Returns the first such command, as in `COMMIT`. `ROLLBACK TO SAVEPOINT` is none. `hasEscapes`: a backslash escapes in
 * every string, as with `standard_conforming_strings = off`.
 */
export function transactionControlIn(script: string, hasEscapes = false): string | undefined {
  if (!CANDIDATE.test(script)) return undefined;
  let first: string[] = [];
  let previous = "";
  let depth = 0; // in parentheses, `begin atomic` is a name and its type
  let isInBody = false; // of `BEGIN ATOMIC …; END`, whose last statement is an END
  for (const token of lexemesOf(script, hasEscapes)) {
    depth += token === "(" ? 1 : token === ")" ? -1 : 0;
    const beginsBody = depth === 0 && previous === "BEGIN" && token === "ATOMIC" && ROUTINE.test(first.join(" "));
    previous = token;
    if (beginsBody) [isInBody, first] = [true, []];
    else if (isInBody && token === "END" && first.length === 0) isInBody = false;
    else if (token === ";") {
      const control = CONTROL.exec(first.join(" "))?.[0];
      if (control !== undefined) return control;
      first = [];
    } else if (first.length < 4) first.push(token);
  }
  return undefined;
}

/** The part of a result of the npm package `pg` that has its command tag. A script has one for each statement. */
interface Tagged {
  readonly command?: string | undefined;
}

/**
 * Whether a script that has succeeded has ended its transaction, although `transactionControlIn` has found nothing.
 * With `standard_conforming_strings = off`, a backslash can hide a command from it.
 */
export function hasEndedTransaction(
  client: { getTransactionStatus?(): string | null },
  script: unknown,
  results: Tagged | readonly Tagged[],
): boolean {
  const tags = [results].flat().map(({ command }) => command);
  if (client.getTransactionStatus?.() === "I" || tags.includes("COMMIT")) return true;
  // The status misses a ROLLBACK if a new transaction follows. Its tag is also that of ROLLBACK TO SAVEPOINT.
  return tags.includes("ROLLBACK") && typeof script === "string" && transactionControlIn(script, true) !== undefined;
}

/** Yields the words in upper case, and a semicolon after each statement. Skips comments and quoted text. */
export function* tokensOf(script: string): Generator<string> {
  for (const token of lexemesOf(script)) if (token === ";" || matchAt(WORD, token, 0) !== undefined) yield token;
}

/** As `tokensOf`, and also yields each character of punctuation and operators. */
function* lexemesOf(script: string, hasEscapes = false): Generator<string> {
  for (let at = 0; at < script.length;) {
    const character = script.charAt(at);
    const word = matchAt(WORD, script, at);
    const quote = character === "$" ? matchAt(DOLLAR_QUOTE, script, at) : undefined;
    if (word !== undefined) {
      at += word.length;
      if (script[at] === "'" && word.toUpperCase() === "E") at = afterEscapeString(script, at + 1);
      else yield word.toUpperCase();
    } else if (quote !== undefined) at = after(script, quote, at + quote.length);
    else if (character === "'" && hasEscapes) at = afterEscapeString(script, at + 1);
    else if (character === "'" || character === '"') at = after(script, character, at + 1);
    else if (script.startsWith("--", at)) at += matchAt(LINE_COMMENT, script, at)?.length ?? 2;
    else if (script.startsWith("/*", at)) at = afterComment(script, at);
    else {
      if (character > " ") yield character;
      at++;
    }
  }
  yield ";";
}

function matchAt(pattern: RegExp, script: string, at: number): string | undefined {
  pattern.lastIndex = at;
  return pattern.exec(script)?.[0];
}

function after(script: string, end: string, from: number): number {
  const at = script.indexOf(end, from);
  return at < 0 ? script.length : at + end.length;
}

function afterEscapeString(script: string, from: number): number {
  for (let at = from; at < script.length; at++) {
    if (script[at] === "\\" || script.startsWith("''", at)) at++;
    else if (script[at] === "'") {
      const continuation = matchAt(CONTINUATION, script, at);
      if (continuation === undefined) return at + 1;
      at += continuation.length - 1;
    }
  }
  return script.length;
}

/** Comments nest. */
function afterComment(script: string, from: number): number {
  let at = from + 2;
  for (let depth = 1; depth > 0 && at < script.length;) {
    const step = script.startsWith("/*", at) ? 1 : script.startsWith("*/", at) ? -1 : 0;
    depth += step;
    at += step === 0 ? 1 : 2;
  }
  return at;
}
