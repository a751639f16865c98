/** Encodes a group's partial aggregate states, which a tablet computes and the gateway merges into its own. */
import { assert } from "../../../base/assert.ts";
import { ByteReader, ByteWriter } from "../../../base/bytes.ts";
import { portableTypes } from "../../extensions/loaded-extension.ts";
import { Average } from "../../functions/aggregates.ts";
import type { ResolvedAggregate } from "../../functions/resolved-call.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { storedReader, writeStored } from "../../values/stored-value.ts";

/** Aggregates whose states are defined in `functions/aggregates.ts`. */
const names = new Set("count sum avg min max bool_and bool_or every bit_and bit_or bit_xor".split(" "));

const Tag = { none: 0, number: 1, bigint: 2, average: 3, value: 4 } as const;

/** Floating-point sums are excluded, because their last digits would depend on page boundaries. */
export function hasPartialStates({ name, merge, argumentTypes: [type] }: ResolvedAggregate): boolean {
  const isFloat = type?.representation === "float4" || type?.representation === "float8";
  return merge !== undefined && names.has(name) && !(isFloat && (name === "sum" || name === "avg"));
}

export function encodeStates(aggregates: readonly ResolvedAggregate[], states: readonly unknown[]): Uint8Array {
  const out = new ByteWriter(32);
  for (const [i, { argumentTypes }] of aggregates.entries()) writeState(out, states[i], argumentTypes[0]);
  return out.finish();
}

/** Merges into `states` in place. The encoded states cover later rows. */
export function mergeStates(aggregates: readonly ResolvedAggregate[], states: unknown[], encoded: Uint8Array): void {
  const input = new ByteReader(encoded);
  for (const [i, { merge, argumentTypes }] of aggregates.entries()) {
    assert(merge !== undefined, "an aggregate with partial states merges them");
    states[i] = merge(states[i], readState(input, argumentTypes[0]));
  }
}

function writeState(out: ByteWriter, state: unknown, type: SqlType | undefined): void {
  if (state === null || state === undefined) out.u8(Tag.none);
  else if (typeof state === "number") out.u8(Tag.number).text(Object.is(state, -0) ? "-0" : String(state));
  else if (typeof state === "bigint") out.u8(Tag.bigint).text(String(state));
  else if (state instanceof Average) writeState(out.u8(Tag.average).varint(state.count), state.sum, type);
  else {
    assert(type !== undefined, "any other state is a value of the argument's type");
    const stored = new ByteWriter(16);
    writeStored(stored, state as SqlValue, type, portableTypes);
    out.u8(Tag.value).bytes(stored.finish());
  }
}

function readState(input: ByteReader, type: SqlType | undefined): unknown {
  const tag = input.u8();
  if (tag === Tag.none) return null;
  if (tag === Tag.number) return Number(input.text());
  if (tag === Tag.bigint) return BigInt(input.text());
  if (tag === Tag.average) return new Average(input.varint(), readState(input, type) ?? undefined);
  assert(type !== undefined, "any other state is a value of the argument's type");
  const stored = input.bytes();
  return storedReader(type, portableTypes)(stored, 0, stored.length);
}
