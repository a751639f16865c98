/** Writes CSV (RFC 4180). */

/** One row without its terminator. Null is an empty field; with `isEmptyNull`, an empty string is quoted. */
export function csvLine(fields: readonly (string | null)[], separator = ",", isEmptyNull = false): string {
  const cells = fields.map((field) => {
    if (field === null) return "";
    const needsQuotes = field === "" ? isEmptyNull : /["\r\n]/.test(field) || field.includes(separator);
    return needsQuotes ? `"${field.replaceAll('"', '""')}"` : field;
  });
  const line = cells.join(separator);
  return line === "" ? '""' : line; // readers skip a blank line
}
