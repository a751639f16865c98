/**
 * A model of one transaction's writes, built only from its steps and their results. It does not know what the gateway
 * has buffered and what it has flushed.
 *
 * ledger/own-writes. A read returns the transaction's last write of a key before the read's position, unless that was
 *     rolled back. If all values are unique, it returns no other value of the transaction.
 */
import { assert } from "../../base/assert.ts";
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { containsKey, type KeyRange, successor } from "../../keyspace/key-range.ts";
import { RowKind } from "../../keyspace/runs/block.ts";
import { segmentCursor } from "../../keyspace/runs/row-merge.ts";
import { openSegment } from "../../keyspace/runs/segment.ts";
import { keyName } from "../key-name.ts";
import { portableChecksums } from "../runs/run-rows.ts";
import type { Write } from "../tablet-protocol.ts";
import type { Ingest, Row, Statement, StatementResult } from "../transaction-service.ts";

export class OwnWrites {
  /** By position. */
  readonly #log: (readonly Write[])[] = [];
  readonly #values: Set<string> | undefined;

  constructor(hasUniqueValues: boolean) {
    this.#values = hasUniqueValues ? new Set() : undefined;
  }

  get position(): number {
    return this.#log.length;
  }

  rollBackTo(position: number): void {
    this.#log.length = position;
  }

  /** The last write of each key before `position`, by key name. */
  visible(position = this.position): ReadonlyMap<string, Write> {
    return new Map(
      this.#log.slice(0, position).flatMap((writes) => writes.map((write) => [keyName(write.key), write])),
    );
  }

  ended(step: Statement | Ingest, result: StatementResult): void {
    if (step.type === "write" || step.type === "ingest") return this.#wrote(step, result);
    if (step.type === "read" && result.type === "values") {
      const visible = this.visible(step.written);
      for (const [i, key] of step.keys.entries()) this.#check(visible, key, result.values[i]);
    } else if (step.type === "scan" && result.type === "rows") {
      const { range, reverse, limit, written } = step;
      const last = result.rows.length < limit ? undefined : result.rows.at(-1)?.[0];
      const covered = last && (reverse ? { from: last, to: range.to } : { from: range.from, to: successor(last) });
      this.#checkRows(covered ?? range, result.rows, written);
    } else if (step.type === "scan-ranges" && result.type === "pages") {
      for (const [i, page] of result.pages.entries()) {
        const range = step.scans[i]?.range;
        if (page === undefined || range === undefined) continue;
        const { rest } = page;
        const covered =
          rest && (step.reverse ? { from: rest.to ?? rest.from, to: range.to } : { from: range.from, to: rest.from });
        this.#checkRows(covered ?? range, page.rows, step.written);
      }
    }
  }

  #wrote(step: Extract<Statement, { readonly type: "write" }> | Ingest, result: StatementResult): void {
    const writes: readonly Write[] =
      step.type === "ingest"
        ? writesOf(step)
        : step.writes.map(({ key, value }) => ({ key, value, strength: "update" }));
    for (const { value } of writes) if (value !== undefined) this.#values?.add(keyName(value));
    if (result.type === "written") for (const write of writes) this.#log.push([write]);
    if (result.type === "ingested")
      this.#log.push(writes.filter(({ key }) => !result.changed.some((other) => equalBytes(other, key))));
  }

  #checkRows(covered: KeyRange, rows: readonly Row[], written: number | undefined): void {
    const visible = this.visible(written);
    for (const [key, value] of rows) this.#check(visible, key, value);
    for (const { key } of visible.values()) {
      if (containsKey(covered, key) && !rows.some(([other]) => compareBytes(other, key) === 0))
        this.#check(visible, key, undefined);
    }
  }

  #check(visible: ReadonlyMap<string, Write>, key: Uint8Array, value: Uint8Array | undefined): void {
    const own = visible.get(keyName(key));
    const [expected, got] = [own?.value && keyName(own.value), value && keyName(value)];
    const isRight = own === undefined ? got === undefined || this.#values?.has(got) !== true : expected === got;
    assert(isRight, "ledger/own-writes: a read sees exactly the earlier writes", { key: keyName(key), expected, got });
  }
}

function writesOf({ batch }: Ingest): readonly Write[] {
  const writes: Write[] = [];
  for (const cursor = segmentCursor(openSegment(batch.segment, portableChecksums)); cursor.isValid; cursor.next()) {
    const [row] = cursor.rows;
    if (row === undefined || row.kind === RowKind.lock) continue;
    const value = row.kind === RowKind.put ? row.bytes.subarray(row.start + 1, row.end) : undefined;
    writes.push({ key: cursor.key(), value, strength: "update" });
  }
  return writes;
}
