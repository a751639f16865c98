/**
 * Bugs of the write-ahead log: what is acknowledged, what is read back, what is given away, what is mistaken for
 * damage.
 */
import type { Mutant } from "./mutant.ts";

const wal = "src/storage/wal/wal.ts";
const recovery = "src/storage/wal/recovery.ts";
const found = "src/storage/wal/recovered-log.ts";
const files = "src/storage/wal/segment-files.ts";
const sticky = "src/storage/wal/sticky-table.ts";

export const walMutants: readonly Mutant[] = [
  {
    name: "acknowledged-without-a-sync",
    engine: "wal",
    invariant: "wal/durable-note",
    edits: [
      {
        file: wal,
        find: "await file.write(buffers, offset);\n  await file.sync();",
        replace: "await file.write(buffers, offset);",
      },
    ],
    why: "what was acknowledged is in the page cache only",
  },
  {
    name: "synced-before-written",
    engine: "wal",
    invariant: "wal/durable-note",
    edits: [
      {
        file: wal,
        find: "await file.write(buffers, offset);\n  await file.sync();",
        replace: "await file.sync();\n  await file.write(buffers, offset);",
      },
    ],
    why: "each batch becomes durable with the next one",
  },
  {
    name: "flush-answered-by-the-batch-under-way",
    engine: "wal",
    invariant: "wal/durable-note",
    edits: [
      {
        file: wal,
        find: "batch.mayBlock = mayBlock;",
        replace:
          "batch.mayBlock = mayBlock;\n      this.#writing?.waiting.push(batch.waiting.splice(-1, 1, () => undefined)[0] ?? done);",
      },
    ],
    why: "a flush responds when the batch before its own is durable",
  },
  {
    name: "full-disk-acknowledged",
    engine: "wal",
    invariant: "wal/stop-after-error",
    edits: [
      {
        file: wal,
        find: 'if (hasCode(error, "DISK_FULL")) this.#waitForSpace(batch);',
        replace: 'if (hasCode(error, "DISK_FULL")) queueMicrotask(() => batch.end(undefined));',
      },
    ],
    why: "records for which there was no space are acknowledged",
  },
  {
    name: "batch-dropped-on-a-full-disk",
    engine: "wal",
    invariant: "wal/stop-after-error",
    edits: [
      {
        file: wal,
        find: "batch.join(this.#pending);\n    this.#pending = batch;",
        replace: "this.#pending.join(batch);",
      },
    ],
    why: "what waited for space is written behind what came later",
  },
  {
    name: "failed-sync-tried-again",
    engine: "wal",
    invariant: "wal/stop-after-error",
    edits: [
      {
        file: wal,
        find: 'if (hasCode(error, "DISK_FULL")) this.#waitForSpace(batch);',
        replace: 'if (hasCode(error, "DISK_FULL") || hasCode(error, "DISK_FAILED")) this.#waitForSpace(batch);',
      },
    ],
    why: "a sync that succeeds after one that failed proves nothing (Rebello et al. 2020)",
  },
  {
    name: "failed-sync-ignored",
    engine: "wal",
    invariant: "wal/stop-after-error",
    edits: [
      {
        file: wal,
        find: "await file.sync();\n  return undefined;",
        replace: "await file.sync().catch(() => undefined);\n  return undefined;",
      },
    ],
    why: "a batch whose sync failed is acknowledged",
  },
  {
    name: "body-checksum-not-looked-at",
    engine: "wal",
    invariant: "wal/damage-below-watermark",
    edits: [
      {
        file: recovery,
        find: "bodyCrc32(bytes, from, to, kernels) === header.bodyCrc;",
        replace: "bodyCrc32(bytes, from, to, kernels) >= 0;",
      },
    ],
    why: "a record whose body is corrupt or never reached the disk is returned",
  },
  {
    name: "header-checksum-not-looked-at",
    engine: "wal",
    invariant: "wal/consecutive-lsns",
    edits: [
      {
        file: "src/storage/wal/record-header.ts",
        find: "if (this.#checksum(source, at, segment) !== view.getUint32(at, true)) return undefined;",
        replace: "if (this.#checksum(source, at, segment) < 0) return undefined;",
      },
    ],
    why: "stale records of a reused segment, and corrupt ones, are read without a check",
  },
  {
    name: "rotten-record-not-reported",
    engine: "wal",
    invariant: "wal/damage-below-watermark",
    edits: [{ file: found, find: "this.#damageRecord(item);\n          break;", replace: "break;" }],
    why: "an acknowledged record that cannot be read is silently skipped",
  },
  {
    name: "missing-record-not-reported",
    engine: "wal",
    invariant: "wal/gap-is-unreadable",
    edits: [
      {
        file: found,
        find: 'case "hole":\n          this.#damageHole(item);',
        replace: 'case "hole":\n          break;',
      },
    ],
    why: "the loss of acknowledged records is not detected",
  },
  {
    name: "cut-at-the-first-bad-checksum",
    engine: "wal",
    invariant: "wal/torn-tail",
    edits: [
      {
        file: found,
        find: "if (durable <= this.#durable) return;\n    this.#durable = durable;",
        replace: "if (durable <= 0) return;",
      },
    ],
    why: "everything from the first record that cannot be read is mistaken for a torn tail",
  },
  {
    name: "torn-tail-kept",
    engine: "wal",
    invariant: "wal/torn-tail",
    edits: [
      {
        file: found,
        find: "if (item.lsn >= cutLsn) {\n        torn.push(item);\n        continue;\n      }",
        replace: "if (item.lsn >= cutLsn) torn.push(item);",
      },
      {
        file: found,
        find: 'assert(\n        item.type === "record",\n        "wal/torn-tail: everything above the watermark and below the cut can be read",\n        item.lsn,\n      );',
        replace: "",
      },
    ],
    why: "records of a batch that was torn in two are returned",
  },
  {
    name: "torn-tail-left-on-the-disk",
    engine: "unit",
    invariant: "wal/torn-tail",
    test: "src/storage/wal/wal.test.ts",
    edits: [{ file: recovery, find: "await file.write([new Uint8Array(last.end - from)], from);", replace: "" }],
    why: "truncated records stay on the disk, and the next start finds them again",
  },
  {
    name: "torn-record-hides-later-ones",
    engine: "wal",
    invariant: "wal/torn-tail",
    edits: [
      { file: recovery, find: "await file.write([new Uint8Array(last.end - from)], from);", replace: "" },
      { file: recovery, find: "isIntact) && isIntact ? end", replace: "isIntact) ? end" },
    ],
    why: "a torn record stays, and the next scan skips the records that were written over its body",
  },
  {
    name: "undecided-records-not-made-durable",
    engine: "wal",
    invariant: "wal/torn-tail",
    edits: [
      {
        file: recovery,
        find: "tornBytes += last.end - from;\n      }\n      await file.sync();",
        replace: "tornBytes += last.end - from;\n      }",
      },
    ],
    why: "unsynced records in the page cache are recovered, and a crash loses them",
  },
  {
    name: "attempt-on-a-full-disk-read-back",
    engine: "wal",
    invariant: "wal/stale-batch-ignored",
    edits: [
      {
        file: found,
        find: "if (header.batch > this.#lastBatch && lsn <= this.#lastLsn && lsn > header.durable)",
        replace: "if (header.batch > this.#lastBatch && lsn <= this.#lastLsn && lsn > header.durable && lsn < 0)",
      },
    ],
    why: "the remains of a write that found no space hide the next batch",
  },
  {
    name: "batch-numbers-begin-again",
    engine: "wal",
    invariant: "wal/stale-batch-ignored",
    edits: [{ file: wal, find: "this.#batch = log.lastBatch;", replace: "this.#batch = 0 * log.lastBatch;" }],
    why: "what is written after a start is mistaken for leftovers of an older attempt",
  },
  {
    name: "segment-given-away-untrimmed",
    engine: "wal",
    invariant: "wal/sticky-records",
    edits: [
      {
        file: "src/storage/wal/segment.ts",
        find: "if (trim === undefined || trim < highest) return false;",
        replace: "if (trim === undefined || highest < 0) return false;",
      },
    ],
    why: "a segment is reused while entries in it are still needed",
  },
  {
    name: "sticky-records-not-carried",
    engine: "wal",
    invariant: "wal/sticky-records",
    edits: [
      {
        file: wal,
        find: "const carried = active.hasStickyCopy ? [] : this.#sticky.carried();",
        replace: "const carried = active.hasStickyCopy ? [] : this.#sticky.carried().slice(0, 0);",
      },
    ],
    why: "votes are deleted with their segment",
  },
  {
    name: "oldest-sticky-record-carried",
    engine: "wal",
    invariant: "wal/sticky-records",
    edits: [
      {
        file: sticky,
        find: "kinds.delete(record.kind); // a map keeps the order of insertion: that of the log",
        replace: 'if (kinds.get(record.kind)?.type === "intact") return;',
      },
    ],
    why: "a newer vote is forgotten in favour of an older one",
  },
  {
    name: "segment-given-away-before-the-copy-is-durable",
    engine: "wal",
    invariant: "wal/sticky-records",
    edits: [
      {
        file: wal,
        find: "oldest === undefined || active === undefined || oldest === active.segment || !active.hasStickyCopy",
        replace: "oldest === undefined || active === undefined || oldest === active.segment",
      },
    ],
    why: "the old segment is deleted while the copy of its votes is still being written",
  },
  {
    name: "watermark-ahead-of-the-disk",
    engine: "wal",
    invariant: "wal/one-batch-in-flight",
    edits: [
      {
        file: wal,
        find: "durable: this.#nextLsn - 1,\n      batch: ++this.#batch,",
        replace: "durable: this.#nextLsn - 1 + (to - from),\n      batch: ++this.#batch,",
      },
    ],
    why: "a header marks its own batch as durable, so that a torn one is mistaken for damage",
  },
  {
    name: "batch-over-the-end-of-the-last",
    engine: "wal",
    invariant: "wal/new-sector",
    edits: [
      {
        file: wal,
        find: "segment.bytes += encoded.bytes;",
        replace: "segment.bytes += encoded.bytes > 4 * SECTOR_BYTES ? encoded.bytes - SECTOR_BYTES : encoded.bytes;",
      },
    ],
    why: "a batch is written over the last sector of the one before it",
  },
  {
    name: "note-not-written",
    engine: "wal",
    invariant: "wal/durable-note",
    edits: [
      { file: wal, find: "this.#noteDue = true;\n      this.#start();", replace: "this.#noteDue = this.#batch < 0;" },
    ],
    why: "an idle log never records that its last batch is durable, so that its damage is mistaken for a torn tail",
  },
  {
    name: "note-not-synced",
    engine: "wal",
    invariant: "wal/durable-note",
    edits: [
      {
        file: wal,
        find: ".then(() => file.sync())\n        .catch",
        replace: ".then(() => void file.path)\n        .catch",
      },
    ],
    why: "the durability note is lost in the crash for which it was written",
  },
  {
    name: "log-numbers-skip-what-was-cut",
    engine: "wal",
    invariant: "wal/consecutive-lsns",
    edits: [
      {
        file: found,
        find: "nextLsn: Math.min(Math.max(this.#lastLsn, this.#durable) + 1, cutLsn),",
        replace: "nextLsn: Math.max(this.#lastLsn, this.#durable) + 1 + 0 * Math.min(cutLsn, 1),",
      },
    ],
    why: "after a torn tail there is a gap in the numbers, which the next start takes for damage",
  },
  {
    name: "segment-name-not-synced",
    engine: "wal",
    invariant: "wal/consecutive-segments",
    edits: [
      {
        file: files,
        find: "await this.#disk.syncDirectory(this.#directory);\n    this.#highest = number;",
        replace: "this.#highest = number;",
      },
    ],
    why: "a segment with acknowledged records is gone after a crash, because its name was not durable",
  },
  {
    name: "segment-length-not-synced",
    engine: "wal",
    invariant: "wal/length-before-name",
    edits: [
      {
        file: files,
        find: "await file.sync();\n      await file.close();\n    } catch (error) {",
        replace: "await file.close();\n    } catch (error) {",
      },
    ],
    why: "a file is shorter after a crash than its header says, which is mistaken for damage",
  },
  {
    name: "newer-record-above-does-not-replace",
    engine: "wal",
    invariant: "wal/stale-batch-ignored",
    // What is mistaken for the continuation is dropped again as soon as a later batch uses its numbers: that rule goes
    // too.
    edits: [
      {
        file: found,
        find: "if (header.batch > this.#lastBatch && lsn <= this.#lastLsn && lsn > header.durable)\n      this.#dropAttempt(header.durable);",
        replace: "",
      },
      {
        file: found,
        find: "if (this.#batchEnded && header.batch === this.#lastBatch) return false; // wal/stale-batch-ignored",
        replace: "",
      },
      {
        file: found,
        find: "if (lsn <= this.#lastLsn || header.batch < this.#lastBatch) return false; // wal/stale-batch-ignored",
        replace: "if (lsn <= this.#lastLsn) return false;",
      },
    ],
    why: "batch numbers are ignored, so stale batches are recovered in place of newer ones",
  },
  {
    name: "older-slot-passes-for-the-newest",
    engine: "wal",
    invariant: "wal/damage-below-watermark",
    edits: [
      {
        file: found,
        find: "if (damage.record?.group === group && isSlot(damage.record.kind)) later.add(damage.record.index);",
        replace: "void [damage, later];",
      },
    ],
    why: "a slot whose newest record is damaged returns an earlier accepted value",
  },
];
