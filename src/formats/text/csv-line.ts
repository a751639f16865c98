/** Writes CSV (RFC 4180). */

/** Readers skip a byte order mark at the start of a file. */
const NEEDS_QUOTES = /[",\r\n]|^\ufeff/;

/** One row without its terminator. */
export function csvLine(fields: readonly string[]): string {
  const line = fields.map((field) => (NEEDS_QUOTES.test(field) ? `"${field.replaceAll('"', '""')}"` : field)).join(",");
  // Readers skip a blank line, and COPY stops at `\.` without an error.
  return line === "" || line === "\\." ? `"${line}"` : line;
}
