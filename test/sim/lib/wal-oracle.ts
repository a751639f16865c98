/**
 * What a log must return after a restart. The oracle remembers everything that was appended, in order, and how much of
 * it was acknowledged.
 *
 * wal-oracle/acknowledged-prefix. A recovery returns what was appended, in the same order, up to a point at or after
 *     the last acknowledged record. Only records that a later one replaces, or that were trimmed, may be missing.
 * wal-oracle/damage-reported. Any other missing record is reported as damage, and damage is reported only if something
 *     was damaged. One exception: the log cannot decide about its last records (wal/undecidable-tail). They were
 *     acknowledged, but were damaged before a watermark said that they were durable.
 *
 * A slot whose newest record has a damaged body returns no older record. If the header is damaged later too, the log no
 * longer knows the slot. It may then return an older record again, together with a report of an unknown record.
 */
import { assert } from "../../../src/base/assert.ts";
import { type GroupId, groupId, logIndex, term } from "../../../src/base/ids.ts";
import { isEntry, isSlot, isSticky, type LogRecord, type RecordKind } from "../../../src/consensus/contract/record.ts";
import { crc32 } from "../../../src/sim/sim-kernels.ts";
import type { WalRecovery } from "../../../src/storage/wal/write-ahead-log.ts";

/** Groups whose records are entries, and groups whose records are slots. */
export const entryGroups: readonly GroupId[] = [groupId(1), groupId(2), groupId(3)];
export const slotGroups: readonly GroupId[] = [groupId(4), groupId(5)];
export const walGroups: readonly GroupId[] = [...entryGroups, ...slotGroups];

/** After this pause, a log without new writes has recorded how far it is durable. */
const NOTED_AFTER_MS = 300;

interface Appended {
  readonly group: GroupId;
  readonly record: LogRecord;
  ackedMs: number;
}

export class WalOracle {
  readonly #mayDamage: boolean;
  #appended: Appended[] = [];
  #acknowledged = 0;
  readonly #trims = new Map<GroupId, number>();
  /** When the node was last known to be alive. */
  #aliveMs = 0;
  /**
   * Records that a start has found but that no watermark covers yet.
   * The next watermark comes after a pause in the new life.
   */
  #undecided: readonly Appended[] = [];
  /** The records of slots with a damaged body, by their `chain`. */
  readonly #ofDamagedSlots = new Map<number, Appended>();
  #made = 0;
  recoveries = 0;
  torn = 0;
  damaged = 0;

  /** `mayDamage`: bits on disk may flip in this run. */
  constructor(options: { readonly mayDamage: boolean }) {
    this.#mayDamage = options.mayDamage;
  }

  /** The number of appended records. If a flush that begins now succeeds, they are all durable. */
  get position(): number {
    return this.#appended.length;
  }

  trimOf(group: GroupId): number {
    return this.#trims.get(group) ?? 0;
  }

  append(group: GroupId, kind: RecordKind, index: number, bytes: number): LogRecord {
    const body = new Uint8Array(bytes);
    const mark = ++this.#made;
    for (let i = 0; i < bytes; i++) body[i] = (mark * 31 + i * 7) & 0xff;
    const place = { index: logIndex(index), term: term(1) };
    const record: LogRecord = { kind, ...place, chain: mark, body, bodyCrc: crc32(body) };
    this.#appended.push({ group, record, ackedMs: Number.POSITIVE_INFINITY });
    return record;
  }

  acknowledge(upTo: number, nowMs: number): void {
    for (let at = this.#acknowledged; at < upTo; at++) {
      const here = this.#appended[at];
      if (here !== undefined) here.ackedMs = nowMs;
    }
    this.#acknowledged = Math.max(this.#acknowledged, upTo);
  }

  alive(nowMs: number): void {
    this.#aliveMs = nowMs;
    for (const here of this.#undecided) here.ackedMs = nowMs;
    this.#undecided = [];
  }

  trim(group: GroupId, upTo: number): void {
    this.#trims.set(group, Math.max(upTo, this.trimOf(group)));
  }

  /** The highest acknowledged index of a group, or its trim index if that is higher. */
  durableIndex(group: GroupId): number {
    let highest = this.trimOf(group);
    for (let at = this.#acknowledged - 1; at >= 0; at--) {
      const here = this.#appended[at];
      if (here?.group !== group || isSticky(here.record.kind)) continue;
      // It replaced all records with higher indexes.
      if (isEntry(here.record.kind)) return Math.max(highest, here.record.index);
      highest = Math.max(highest, here.record.index);
    }
    return highest;
  }

  /**
   * Checks what a start has found (wal-oracle/acknowledged-prefix, wal-oracle/damage-reported), and continues from that
   * state.
   */
  check(recovery: WalRecovery): void {
    this.recoveries++;
    if (recovery.tornBytes > 0) this.torn++;
    const { damage } = recovery;
    assert(
      this.#mayDamage || damage.length === 0,
      "wal-oracle/damage-reported: damage may be reported only if something was damaged",
      damage,
    );
    for (const { record } of damage) {
      if (record === undefined || !isSlot(record.kind)) continue;
      const older = recovery.groups.get(record.group)?.find((r) => isSlot(r.kind) && r.index === record.index);
      assert(
        older === undefined,
        "wal-oracle/acknowledged-prefix: a slot with a damaged newest record must not return an older one",
        {
          record,
          older,
        },
      );
      for (const here of this.#appended)
        if (here.group === record.group && isSlot(here.record.kind) && here.record.index === record.index)
          this.#ofDamagedSlots.set(here.record.chain, here);
    }
    const present = this.#present(recovery);
    let end = this.#acknowledged;
    for (const at of present) end = Math.max(end, at + 1);
    const missing: Appended[] = [];
    for (let at = 0; at < end; at++) {
      const here = this.#appended[at];
      if (here !== undefined && !present.has(at) && !this.#isReplaced(here, this.#appended.slice(at + 1, end))) {
        missing.push(here);
      }
    }
    if (damage.length > 0) this.damaged++;
    if (this.#mayDamage) {
      const reported = damage.reduce((sum, { records }) => sum + records, 0);
      const noted = missing.filter((here) => this.#isNoted(here));
      assert(noted.length <= reported, "wal-oracle/damage-reported: every missing record must be reported", {
        noted,
        damage,
        end,
      });
    } else {
      assert(missing.length === 0, "wal-oracle/acknowledged-prefix: an acknowledged record must be recovered", {
        missing,
        end,
        of: this.#acknowledged,
      });
    }
    this.#keep(this.#appended.slice(0, end).map((here, at) => ({ here, isPresent: present.has(at) })));
    this.#acknowledged = this.#appended.length;
    this.#undecided = this.#appended.filter((here) => !this.#isNoted(here));
    for (const here of this.#undecided) here.ackedMs = Number.POSITIVE_INFINITY;
  }

  /** The positions of the recovered records. Each record must have been appended, in the same order. */
  #present(recovery: WalRecovery): ReadonlySet<number> {
    const positions = new Map(this.#appended.map(({ record }, at) => [record.chain, at]));
    const present = new Set<number>();
    const hasUnknownDamage = recovery.damage.some(({ record }) => record === undefined);
    for (const [group, records] of recovery.groups) {
      const before = new Map<number, number>();
      for (const record of records) {
        const at = positions.get(record.chain);
        const older = at === undefined && hasUnknownDamage ? this.#ofDamagedSlots.get(record.chain) : undefined;
        if (older?.group === group && isSame(older.record, record)) continue;
        const original = at === undefined ? undefined : this.#appended[at];
        assert(
          at !== undefined && original !== undefined,
          "wal-oracle/acknowledged-prefix: a recovered record must have been appended",
          {
            group,
            kind: record.kind,
            index: record.index,
          },
        );
        assert(
          original.group === group && isSame(original.record, record),
          "wal-oracle/acknowledged-prefix: a recovered record must be unchanged",
          {
            group,
            kind: record.kind,
            index: record.index,
          },
        );
        // All entries have one order; each kind of sticky record has its own; slots have none. A batch that found no
        // space half-way is written again as a whole, so a record that exists already, or that existed and was trimmed,
        // may appear again.
        const line = isEntry(record.kind) ? 0 : record.kind;
        const isAgain = present.has(at) || isSlot(record.kind) || (line === 0 && record.index <= this.trimOf(group));
        assert(
          at > (before.get(line) ?? -1) || isAgain,
          "wal-oracle/acknowledged-prefix: records must be recovered in the order in which they were appended",
          {
            group,
            at,
            before: before.get(line),
          },
        );
        before.set(line, at);
        present.add(at);
      }
    }
    return present;
  }

  #isNoted({ ackedMs }: Appended): boolean {
    return ackedMs + NOTED_AFTER_MS < this.#aliveMs;
  }

  /** Continues with the recovered records. If a lost record had replaced an older one, that one is lost too. */
  #keep(found: readonly { readonly here: Appended; readonly isPresent: boolean }[]): void {
    const kept: Appended[] = [];
    for (const { here, isPresent } of found.toReversed()) {
      if (isPresent || this.#isReplaced(here, kept)) kept.push(here);
    }
    this.#appended = kept.reverse();
  }

  /** Returns true if a record may be missing without a report, because later ones replaced it. */
  #isReplaced({ group, record }: Appended, later: readonly Appended[]): boolean {
    const { kind, index } = record;
    if (!isSticky(kind) && index <= this.trimOf(group)) return true;
    return later.some((other) => {
      if (other.group !== group) return false;
      if (isSticky(kind)) return other.record.kind === kind;
      if (isEntry(kind)) return isEntry(other.record.kind) && other.record.index <= index;
      return isSlot(kind) && isSlot(other.record.kind) && other.record.index === index;
    });
  }
}

function isSame(a: LogRecord, b: LogRecord): boolean {
  if (a.kind !== b.kind || a.index !== b.index || a.term !== b.term || a.bodyCrc !== b.bodyCrc) return false;
  const { body } = b; // the body of a recovered record is a new view at each access
  return a.body.length === body.length && a.body.every((byte, i) => byte === body[i]);
}
