/**
 * Writes records as the rows of an SQL table: one JSON object per line, whose members are named after its columns.
 *
 *     emit("a", 3)                    the first two columns
 *     emit(["a", 2026], [3, 0.5])     the first four columns
 *     emit("a", { total: 3 })         the first column, and the column `total`
 */
import { rawJSON } from "../formats/text/json-lines.ts";
import { bytesText, isPlainObject, jsonText, toOutput } from "./codecs.ts";
import type { OutputFormat } from "./outputs.ts";
import { Slice } from "./slice.ts";

const encoder = new TextEncoder();
const NULL_KEY_ADVICE = "Use the key [null] for a NULL in the first column, or an object that names the columns";

export function tableRows(columns: readonly string[]): OutputFormat {
  // As in SQL, where a name without quotes is folded to lower case.
  const byName = new Map([
    ...columns.map((name) => [name.toLowerCase(), name] as const),
    ...columns.map((name) => [name, name] as const),
  ]);
  const unfit = (reason: string): TypeError =>
    new TypeError(`Cannot write a row: ${reason}. The columns of the table are ${columns.join(", ")}`);
  return {
    type: "jsonl",
    path: undefined,
    suffix: ".jsonl",
    isCopy: false,
    write(out, key, value) {
      const row = new Map<string, unknown>();
      const set = (column: string, field: unknown): void => {
        if (row.has(column)) throw unfit(`it has two values for the column ${column}`);
        row.set(column, field);
      };
      let position = 0;
      for (const part of [key ?? undefined, value]) {
        if (part === undefined || (part === null && position === columns.length)) continue;
        if (isPlainObject(part)) {
          for (const [name, field] of Object.entries(part)) {
            const column = byName.get(name) ?? byName.get(name.toLowerCase());
            if (column === undefined) throw unfit(`there is no column ${name}`);
            set(column, field);
          }
          continue;
        }
        if (part === null && row.size > position) continue; // `emit({ … }, null)`
        for (const field of Array.isArray(part) ? (part as readonly unknown[]) : [part]) {
          const column = columns[position++];
          if (column === undefined) throw unfit(`it has more than ${columns.length} fields`);
          set(column, field);
        }
      }
      // A key that is only sometimes null would move the value to other columns.
      if ((key ?? undefined) === undefined && position > 0 && position < columns.length)
        throw unfit(`its key is null, and its value does not fill all columns. ${NULL_KEY_ADVICE}`);
      const members = [...row].flatMap(([column, field]) =>
        field === undefined ? [] : `${JSON.stringify(column)}:${fieldText(field)}`,
      );
      const line = encoder.encode(`{${members.join(",")}}\n`);
      out.append(line, 0, line.length);
    },
  };
}

function fieldText(field: unknown): string {
  const value = plain(field);
  return typeof value === "object" && value !== null ? JSON.stringify(value, toField) : jsonText(value);
}

function toField(this: Readonly<Record<string, unknown>>, name: string, value: unknown): unknown {
  const original = this[name]; // before `toJSON`
  const converted = plain(original);
  return converted === original ? toOutput.call(this, name, value) : converted;
}

/** Converts what JSON lacks to the text that SQL's input functions accept. */
function plain(field: unknown): unknown {
  if (typeof field === "number" && !Number.isFinite(field)) return String(field);
  if (Object.is(field, -0)) return rawJSON("-0");
  if (field instanceof Slice) return field.toJSON();
  return field instanceof Uint8Array ? bytesText(field) : field;
}
