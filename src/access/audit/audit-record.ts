/**
 * The stored form of an audit record: one line of JSON, whose last field is the SHA-256 of the bytes before it.
 * Source  Haber & Stornetta 1991 (How to Time-Stamp a Digital Document), section 5.1: each record names the hash of its
 *         predecessor.
 *
 *     {"seq":7,"atMs":…,"category":"permission","action":"user.create",…,"previous":"9f2c…","hash":"41d8…"}
 *     └──────────────────────────── the hashed bytes ─────────────────────────────────────┘
 */
import * as v from "valibot";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { type AuditCategory, type AuditEvent, type AuditOutcome, auditCategories, auditOutcomes } from "./audit-log.ts";

/** An event with limited sizes, ready to be stored. */
export interface AuditEntry {
  /** Milliseconds since 1970, on the node's clock. */
  readonly atMs: number;
  readonly category: AuditCategory;
  readonly action: string;
  readonly outcome: AuditOutcome;
  readonly user: string | null;
  readonly address: string | null;
  readonly target: string | null;
  readonly details: Readonly<Record<string, string | number | boolean>>;
  /** The number of events that the entry stands for. */
  readonly count: number;
}

/** The position of a record in its chain. */
export interface ChainHead {
  /** From 1, without gaps. */
  readonly seq: number;
  readonly hash: string;
}

export interface AuditRecord extends AuditEntry, ChainHead {
  readonly previous: string;
}

export const EMPTY_CHAIN: ChainHead = { seq: 0, hash: "0".repeat(64) };
export const NEWLINE = 10;

const STRING_CHARS_MAX = 256;
const DETAILS_MAX = 16;
const HASH_FIELD_BYTES = `,"hash":"${EMPTY_CHAIN.hash}"}`.length;

const nullableText = v.nullable(v.string());
const hash = v.pipe(v.string(), v.length(64));

const auditRecordSchema: v.GenericSchema<unknown, AuditRecord> = v.object({
  seq: v.pipe(v.number(), v.safeInteger()),
  atMs: v.pipe(v.number(), v.minValue(0), v.maxValue(8.64e15)),
  category: v.picklist(auditCategories),
  action: v.string(),
  outcome: v.picklist(auditOutcomes),
  user: nullableText,
  address: nullableText,
  target: nullableText,
  details: v.record(v.string(), v.union([v.string(), v.number(), v.boolean()])),
  count: v.number(),
  previous: hash,
  hash,
});

/** The schema is not exported: the package's types reach this module, and users do not install valibot. */
export const isAuditRecord = (value: unknown): value is AuditRecord => v.is(auditRecordSchema, value);

export const truncated = (text: string): string =>
  text.length <= STRING_CHARS_MAX ? text : `${text.slice(0, STRING_CHARS_MAX)}…`;

const optional = (text: string | undefined): string | null =>
  text === undefined || text === "" ? null : truncated(text);

export function entryOf(event: AuditEvent, atMs: number, count: number): AuditEntry {
  const { category, action, outcome, user, address, target, details = {} } = event;
  const fields = Object.entries(details).flatMap(([name, value]) => {
    if (value === undefined) return [];
    // JSON would store NaN as null.
    const isExact = typeof value === "boolean" || Number.isFinite(value);
    return [[name, isExact ? value : truncated(String(value))] as const];
  });
  return {
    ...{ atMs: Math.max(0, Math.floor(atMs)), category, action: truncated(action), outcome },
    ...{ user: optional(user), address: optional(address), target: optional(target) },
    details: Object.fromEntries(fields.slice(0, DETAILS_MAX)),
    count,
  };
}

/** Returns the record that follows `head`, and its line with the newline. */
export function encodeRecord(
  kernels: Pick<Kernels, "sha256">,
  entry: AuditEntry,
  head: ChainHead,
): { readonly record: AuditRecord; readonly line: Uint8Array } {
  const fields = { seq: head.seq + 1, ...entry, previous: head.hash };
  const hashed = utf8(JSON.stringify(fields).slice(0, -1));
  const record = { ...fields, hash: hashOf(kernels, hashed) };
  return { record, line: concatBytes([hashed, utf8(`,"hash":"${record.hash}"}\n`)]) };
}

const decoder = new TextDecoder();

/** `line` has no newline. Undefined: it is not a record. Does not check the hash. */
export function decodeRecord(line: Uint8Array): AuditRecord | undefined {
  try {
    return v.parse(auditRecordSchema, JSON.parse(decoder.decode(line)));
  } catch {
    return undefined;
  }
}

export const hasValidHash = (kernels: Pick<Kernels, "sha256">, line: Uint8Array, record: AuditRecord): boolean =>
  hashOf(kernels, line.subarray(0, line.length - HASH_FIELD_BYTES)) === record.hash;

/** The complete lines, without their newlines. */
export function linesOf(bytes: Uint8Array): readonly Uint8Array[] {
  const lines: Uint8Array[] = [];
  for (let from = 0, end = bytes.indexOf(NEWLINE); end !== -1; from = end + 1, end = bytes.indexOf(NEWLINE, from))
    lines.push(bytes.subarray(from, end));
  return lines;
}

function hashOf(kernels: Pick<Kernels, "sha256">, bytes: Uint8Array): string {
  const digest = kernels.sha256();
  digest.update(bytes);
  return digest.digest().toHex();
}
