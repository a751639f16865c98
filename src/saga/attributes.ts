/** Attributes: small named values that a run sets, so that it can be found. They are part of the run's state. */
import { isPlain } from "../base/realm.ts";
import { invalid } from "./failure.ts";

export type AttributeValue = string | number | boolean;
export type Attributes = Readonly<Record<string, AttributeValue>>;
/** `null` removes an attribute. */
export type AttributeChanges = Readonly<Record<string, AttributeValue | null>>;

/** In characters of JSON. Every listing and every change of status includes the attributes. */
const ATTRIBUTES_CHARS_MAX = 4_096;

/** PostgreSQL's `jsonb` holds neither NUL nor a lone surrogate. */
const isText = (text: string): boolean => text.isWellFormed() && !text.includes("\0");

const isValue = (value: unknown): boolean =>
  typeof value === "string" ? isText(value) : typeof value === "boolean" || Number.isFinite(value);

const isRecord = (value: unknown): value is object => typeof value === "object" && value !== null && isPlain(value);

export const isAttributes = (value: unknown): value is Attributes =>
  isRecord(value) && Object.entries(value).every(([name, one]) => name !== "" && isText(name) && isValue(one));

/** Undefined: no attribute remains. Fails with AlthingError REQUEST_INVALID. */
export function changedAttributes(before: Attributes | undefined, changes: AttributeChanges): Attributes | undefined {
  const doing = "set the attributes";
  if (!isRecord(changes)) throw invalid(doing, "they must be a plain object");
  const entries = Object.entries({ ...before, ...changes }).filter(([, value]) => value !== null);
  const wrong = entries.find((entry) => !isAttributes(Object.fromEntries([entry])));
  if (wrong !== undefined) {
    const rule =
      "a string without the character 0 or half a surrogate pair, a finite number, a boolean, or null to remove it";
    throw invalid(doing, `${JSON.stringify(wrong[0].slice(0, 100))} must be a name whose value is ${rule}`);
  }
  const after = Object.fromEntries(entries) as Attributes; // checked above
  const { length } = JSON.stringify(after);
  if (length <= ATTRIBUTES_CHARS_MAX) return entries.length === 0 ? undefined : after;
  throw invalid(doing, `they have ${length} characters, and at most ${ATTRIBUTES_CHARS_MAX} are allowed`);
}
