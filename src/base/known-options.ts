/**
 * The check that every public function applies to its options. The compiler finds unknown options only in object
 * literals; JavaScript, a spread or a parsed file can pass anything, and a misspelt option would silently select the
 * default.
 */
import { AlthingError } from "./errors.ts";
import { suggest } from "./suggest.ts";

/**
 * Throws `AlthingError` REQUEST_INVALID if `options` is not an object, or has a property that is not in `known`.
 * `undefined` counts as no options. `action` completes the message "Cannot …", as in "scan a range".
 */
export function checkKnownOptions(action: string, options: unknown, known: readonly string[]): void {
  if (options === undefined) return;
  if (typeof options !== "object" || options === null || Array.isArray(options)) {
    throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: the options must be an object`);
  }
  for (const name in options) {
    if (known.includes(name)) continue;
    const near = suggest(name, known);
    const hint = near === undefined ? `. The options are: ${known.join(", ")}` : ` (did you mean ${near}?)`;
    throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: there is no option ${name}${hint}`, {
      details: { option: name },
    });
  }
}
