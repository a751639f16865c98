/**
 * One hash chain of the audit log, as numbered segment files in the node's data directory
 * (design/security.md#the-audit-log).
 * Owns    appending, rotation, reading and verification.
 * Leaves  the format of a line to `audit-record.ts`, and which events belong to the chain to `node-audit.ts`.
 *
 * audit/chained. Each record has the next sequence number and its predecessor's hash, also across segments, restarts
 *     and failed writes. So `verify` finds a record that was changed, inserted or removed.
 * audit/bounded. A chain has at most `SEGMENTS_MAX` segments. The oldest one is deleted when a new one is durable.
 * audit/recorded-rotation. Each segment after the first begins with a record that names the oldest segment to retain.
 *     So `verify` can distinguish rotation from the removal of old records.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import { Semaphore } from "../../base/semaphore.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Kernels } from "../../ports/kernels.ts";
import {
  type AuditEntry,
  type AuditRecord,
  type ChainHead,
  decodeRecord,
  EMPTY_CHAIN,
  encodeRecord,
  entryOf,
  hasValidHash,
  linesOf,
  NEWLINE,
} from "./audit-record.ts";

export const AUDIT_DIRECTORY = "audit";
export const SEGMENTS_MAX = 16;
const ROTATE = "audit.rotate";

export interface ChainOptions {
  readonly name: string;
  readonly disk: Disk;
  readonly kernels: Pick<Kernels, "sha256">;
  /** A segment ends with the first record that reaches this size. */
  readonly segmentBytes: number;
  /** No segment is created while the disk has less free space. */
  readonly reserveBytes: number;
  /** Called between slices of a long read, so that the node serves other work. */
  readonly pause: () => Promise<void>;
}

export interface ChainReport {
  readonly chain: string;
  readonly records: number;
  /** The last valid record. */
  readonly head: ChainHead;
  /** Whether one of the valid records has the hash that the caller expects. */
  readonly hasExpected: boolean;
  /** The first inconsistency, with its file and line. Null: the chain is intact. */
  readonly problem: string | null;
}

interface Tail {
  readonly head: ChainHead;
  readonly segment: number;
  /** The length of the segment's complete, durable lines. */
  readonly bytes: number;
}

/** Records that are decoded between two pauses. */
const SLICE_RECORDS = 256;

export class AuditChain {
  readonly #options: ChainOptions;
  /** Verification must not see a rotation in progress. */
  readonly #lock = new Semaphore(1);
  #tail: Tail | undefined;

  constructor(options: ChainOptions) {
    this.#options = options;
  }

  /**
   * Durably appends as many entries as fit in the current segment, at least one, and returns their records. Fails with
   * DISK_FULL or DISK_FAILED; the caller may then retry with the same entries.
   */
  append(entries: readonly AuditEntry[]): Promise<readonly AuditRecord[]> {
    return this.#lock.run(async () => {
      const { disk, kernels, segmentBytes } = this.#options;
      this.#tail ??= await this.#readTail();
      const isFull = this.#tail.bytes >= segmentBytes;
      const { segment, bytes: offset } = isFull ? { segment: this.#tail.segment + 1, bytes: 0 } : this.#tail;
      if (offset === 0) await this.#prepareSegment();
      const retained = Math.max(1, segment - SEGMENTS_MAX + 1);
      let { head } = this.#tail;
      let bytes = offset;
      const lines: Uint8Array[] = [];
      const add = (entry: AuditEntry): AuditRecord => {
        const { record, line } = encodeRecord(kernels, entry, head);
        assert(record.seq === head.seq + 1 && record.previous === head.hash, "audit/chained: a record skips its head");
        lines.push(line);
        bytes += line.length;
        head = { seq: record.seq, hash: record.hash };
        return record;
      };
      if (offset === 0 && segment > 1) add(rotation(segment, retained, entries[0]?.atMs ?? 0));
      const records: AuditRecord[] = [];
      for (const entry of entries) {
        records.push(add(entry));
        if (bytes >= segmentBytes || records.length === SLICE_RECORDS) break;
      }
      if (offset === 0) await this.#removeBefore(retained - 1); // left by a crash or an error
      await this.#write(segment, offset, lines);
      if (offset === 0) await disk.syncDirectory(AUDIT_DIRECTORY);
      this.#tail = { head, segment, bytes };
      // audit/bounded. The records are durable, so an error must not make the caller append them again.
      if (offset === 0) await this.#removeBefore(retained).catch(() => undefined);
      return records;
    });
  }

  /** Yields the readable records, newest first. */
  async *newestFirst(): AsyncGenerator<AuditRecord, void, undefined> {
    for (const segment of (await this.#segments()).toReversed()) {
      for (const [i, line] of linesOf(await this.#read(segment))
        .toReversed()
        .entries()) {
        if (i % SLICE_RECORDS === SLICE_RECORDS - 1) await this.#options.pause();
        const record = decodeRecord(line);
        if (record !== undefined && record.action !== ROTATE) yield record;
      }
    }
  }

  /** audit/chained. `expected`: the hash of a record that an earlier verification has reported. */
  verify(expected?: string): Promise<ChainReport> {
    return this.#lock.run(async () => {
      const { name: chain, kernels, pause } = this.#options;
      const segments = await this.#segments();
      const [oldest = 1] = segments;
      let head = oldest === 1 ? EMPTY_CHAIN : undefined;
      let [records, retained, hasExpected] = [0, 1, false];
      const report = (problem: string | null): ChainReport => ({
        ...{ chain, records, hasExpected, problem },
        head: head ?? EMPTY_CHAIN,
      });
      for (const segment of segments) {
        for (const [i, line] of linesOf(await this.#read(segment)).entries()) {
          if (i % SLICE_RECORDS === SLICE_RECORDS - 1) await pause();
          const at = (problem: string): ChainReport => report(`${this.#pathOf(segment)}, line ${i + 1}: ${problem}`);
          const record = decodeRecord(line);
          if (record === undefined) return at("it is not an audit record");
          const { seq, hash, previous, action, details } = record;
          if (!hasValidHash(kernels, line, record)) return at(`record ${seq} does not match its hash`);
          if (head !== undefined && (seq !== head.seq + 1 || previous !== head.hash))
            return at(`record ${seq} is not the successor of record ${head.seq}`);
          if (i === 0 && segment > 1) {
            if (action !== ROTATE || details["segment"] !== segment) return at("the segment's first record is missing");
            retained = Number(details["retained"]);
          }
          head = { seq, hash };
          hasExpected ||= hash === expected;
          records++;
        }
      }
      if (oldest > retained) return report(`${this.#pathOf(retained)} is missing`); // audit/recorded-rotation
      const written = this.#tail?.head;
      if (written === undefined || written.hash === (head ?? EMPTY_CHAIN).hash) return report(null);
      return report(`the files do not end with record ${written.seq}, which this node has written`);
    });
  }

  /** An incomplete last line is a torn write, and is overwritten. Other damage stays, for `verify` to report. */
  async #readTail(): Promise<Tail> {
    let end: Omit<Tail, "head"> | undefined;
    for (const segment of (await this.#segments()).toReversed()) {
      const bytes = await this.#read(segment);
      end ??= { segment, bytes: bytes.lastIndexOf(NEWLINE) + 1 };
      for (const line of linesOf(bytes).toReversed()) {
        const record = decodeRecord(line);
        if (record !== undefined) return { ...end, head: { seq: record.seq, hash: record.hash } };
      }
    }
    return { segment: 1, bytes: 0, ...end, head: EMPTY_CHAIN };
  }

  async #prepareSegment(): Promise<void> {
    const { disk, reserveBytes } = this.#options;
    if ((await disk.freeBytes()) < reserveBytes)
      throw new AlthingError("DISK_FULL", "Cannot write the audit log: the disk has less free space than the reserve");
    await disk.makeDirectory(AUDIT_DIRECTORY);
  }

  async #write(segment: number, offset: number, lines: readonly Uint8Array[]): Promise<void> {
    const file = await this.#options.disk.open(this.#pathOf(segment), { create: true });
    assert(file !== undefined, "a created file exists");
    try {
      if ((await file.length()) > offset) await file.truncate(offset); // a torn or failed write
      await file.write(lines, offset, { isBackground: true });
      await file.sync();
    } finally {
      await file.close();
    }
  }

  async #removeBefore(retained: number): Promise<void> {
    for (const segment of await this.#segments())
      if (segment < retained) await this.#options.disk.remove(this.#pathOf(segment));
  }

  /** Empty if the segment was rotated away meanwhile. */
  async #read(segment: number): Promise<Uint8Array> {
    const file = await this.#options.disk.open(this.#pathOf(segment), { create: false });
    if (file === undefined) return new Uint8Array(0);
    try {
      const bytes = new Uint8Array(await file.length());
      return bytes.subarray(0, await file.read(bytes, 0));
    } finally {
      await file.close();
    }
  }

  /** In ascending order. */
  async #segments(): Promise<readonly number[]> {
    const { disk, name } = this.#options;
    return (await disk.list(AUDIT_DIRECTORY)).flatMap((file) => {
      const [, chain, number] = /^([a-z]+)-(\d{10})\.jsonl$/.exec(file) ?? [];
      return chain === name ? [Number(number)] : [];
    });
  }

  #pathOf(segment: number): string {
    return `${AUDIT_DIRECTORY}/${this.#options.name}-${String(segment).padStart(10, "0")}.jsonl`;
  }
}

function rotation(segment: number, retained: number, atMs: number): AuditEntry {
  const actor = { user: undefined, address: undefined };
  const details = { segment, retained };
  return entryOf({ category: "admin", action: ROTATE, outcome: "success", ...actor, details }, atMs, 1);
}
