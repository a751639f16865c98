/** Parses the SQL strings that a client sends. */
import type { SessionContext } from "../execution/session-context.ts";
import { openStatements, type ParsedText, parsedText } from "../syntax/packed-statements.ts";
import { parseStatements } from "../syntax/parse-statement.ts";

/** The number of characters that can be parsed in a few milliseconds. */
export const LARGE_TEXT: number = 16 * 1024;

/**
 * Parses large strings off the main thread, so that the node keeps sending heartbeats. `isShared` is false for a named
 * statement, whose plan must not be replaced by those of other sessions (`statement-plans.ts`).
 */
export async function parseText(session: SessionContext, text: string, isShared: boolean): Promise<ParsedText> {
  const { parser, statements } = session.services;
  if (parser !== undefined && text.length >= LARGE_TEXT)
    return openStatements(await session.abortable((signal) => parser.parse(text, signal)), text);
  const cached = isShared ? statements.get(text) : undefined;
  if (cached !== undefined) return parsedText([cached]);
  const parsed = parsedText(parseStatements(text));
  if (isShared && parsed.count === 1) statements.add(parsed.at(0));
  return parsed;
}
