/** A key with its value, as a table row and as JSON. */

import { formatId } from "../../client/etcd/format-id.ts";
import type { KeyValue } from "../../coordination/messages.ts";
import { type Cell, type Column, right, shrink } from "../table.ts";
import { jsonBytes, showBytesOf } from "./text.ts";

export const keyValueColumns: readonly Column[] = [
  shrink("KEY"),
  shrink("VALUE"),
  right("REVISION"),
  right("VERSION"),
  "LEASE",
];

export function keyValueRow(found: KeyValue): readonly Cell[] {
  return [
    showBytesOf(found.key),
    showBytesOf(found.value),
    String(found.modRevision),
    String(found.version),
    found.lease === 0n ? "" : formatId(found.lease),
  ];
}

/** `lease` is hexadecimal, and missing if the key has no lease. */
export function keyValueJson(found: KeyValue): Readonly<Record<string, unknown>> {
  return {
    ...jsonBytes("key", found.key),
    ...jsonBytes("value", found.value),
    createRevision: found.createRevision,
    modRevision: found.modRevision,
    version: found.version,
    ...(found.lease === 0n ? {} : { lease: formatId(found.lease) }),
  };
}
