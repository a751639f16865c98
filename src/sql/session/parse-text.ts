/** Parses the SQL strings that a client sends. */
import { LONG_VALUE_LENGTH, runSteps } from "../budget/steps.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { SqlError } from "../sql-error.ts";
import { liftLiterals, withLiterals } from "../syntax/long-literals.ts";
import { openStatements, type ParsedText, parsedText } from "../syntax/packed-statements.ts";
import {
  checkStatementLength,
  LARGE_TEXT,
  parseStatements,
  statementCharactersMax,
} from "../syntax/parse-statement.ts";

/** In a SQL string above `LONG_VALUE_LENGTH`, longer literals bypass the parser. */
const LITERAL_LENGTH = 16 * 1024;

/**
 * Parses large strings off the main thread, so that the node keeps sending heartbeats. With `isShared`, the tree of a
 * single statement is that of all sessions.
 */
export async function parseText(session: SessionContext, text: string, isShared: boolean): Promise<ParsedText> {
  const { parser, statements } = session.services;
  const withLong = text.length > LONG_VALUE_LENGTH ? await parseWithLongLiterals(session, text) : undefined;
  if (withLong !== undefined) return withLong;
  checkStatementLength(text); // before it is queued, and copied to the parser's process
  if (parser !== undefined && text.length >= LARGE_TEXT)
    return openStatements(await session.abortable((signal) => parser.parse(text, signal)), text);
  const cached = isShared ? statements.get(text) : undefined;
  if (cached !== undefined) return parsedText([cached]);
  const parsed = parsedText(parseStatements(text));
  if (isShared && parsed.count === 1) statements.add(parsed.at(0));
  return parsed;
}

/** Returns undefined if the whole text has to be parsed. */
async function parseWithLongLiterals(session: SessionContext, text: string): Promise<ParsedText | undefined> {
  const context = { environment: session, check: () => session.check() };
  const lifted = await runSteps(liftLiterals(text, LITERAL_LENGTH), context);
  if (lifted === undefined) return undefined;
  try {
    const parsed = await parseText(session, lifted.text, false);
    const statements = withLiterals(
      Array.from({ length: parsed.count }, (_, i) => parsed.at(i)),
      lifted,
      text,
    );
    return statements && parsedText(statements);
  } catch (error) {
    if (!(error instanceof SqlError) || error.fields.position === undefined) throw error;
    if (text.length > statementCharactersMax) throw error.with({ position: undefined });
    return undefined; // only the whole text gives the right position
  }
}
