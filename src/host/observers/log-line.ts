/** Events as text: JSON fields of limited size for programs, one short line for people. */
import { printableJson } from "../../base/printable-json.ts";
import type { ObservedEvent, ObservedLevel } from "../../ports/observer.ts";

const TEXT_MAX = 500;
const ITEMS_MAX = 50;
const DEPTH_MAX = 3;

/**
 * The fields of an event without its name and level, truncated and made JSON-safe. Every line already has the fields of
 * `base`: an equal field of the event is omitted, and a different one is renamed.
 */
export function logFields(event: ObservedEvent, base: Readonly<Record<string, unknown>> = {}): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(event)) {
    if (name === "type" || name === "level" || value === undefined) continue;
    const isReserved = name === "time" || name === "event" || Object.hasOwn(base, name);
    if (isReserved && value === base[name]) continue;
    fields[isReserved ? `${name}_` : name] = bounded(value, DEPTH_MAX);
  }
  return fields;
}

function bounded(value: unknown, depth: number): unknown {
  switch (typeof value) {
    case "string":
      return value.length > TEXT_MAX ? `${value.slice(0, TEXT_MAX)}… (${value.length} characters)` : value;
    case "bigint":
    case "symbol":
    case "function":
      return String(value).slice(0, TEXT_MAX);
    case "number":
      return Number.isFinite(value) ? value : String(value);
    case "object":
      break;
    default:
      return value;
  }
  if (value === null) return null;
  if (value instanceof Error) return bounded(errorText(value), depth);
  if (ArrayBuffer.isView(value)) return `${value.byteLength} bytes`;
  if (depth === 0) return "…";
  if (Array.isArray(value)) return value.slice(0, ITEMS_MAX).map((item) => bounded(item, depth - 1));
  const entries = value instanceof Map ? [...value.entries()] : Object.entries(value);
  return Object.fromEntries(entries.slice(0, ITEMS_MAX).map(([key, item]) => [String(key), bounded(item, depth - 1)]));
}

function errorText(error: Error): string {
  return error.cause instanceof Error ? `${error.message} (${errorText(error.cause)})` : error.message;
}

const COLOURS: Readonly<Record<ObservedLevel, string>> = { debug: "2", info: "36", warn: "33", error: "31" };

/** `12:34:56.789 warn  disk-full group=1`. Control characters are escaped, so that a field cannot forge a line. */
export function prettyLine(event: ObservedEvent, wallMs: number, options: { readonly colour: boolean }): string {
  const level = event.level ?? "debug";
  const time = new Date(wallMs).toISOString().slice(11, 23);
  const fields = Object.entries(logFields(event)).map(
    ([name, value]) => ` ${name}=${printableJson(formatValue(value))}`,
  );
  const head = `${level.padEnd(5)} ${event.type}`;
  return `${time} ${options.colour ? `\u001b[${COLOURS[level]}m${head}\u001b[0m` : head}${fields.join("")}`;
}

function formatValue(value: unknown): string {
  const text = typeof value === "string" ? value : (JSON.stringify(value) ?? String(value));
  return typeof value === "string" && !/^[\w.:/@+[\]-]+$/.test(text) ? JSON.stringify(text) : text;
}
