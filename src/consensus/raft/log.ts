/**
 * A replica's log in memory: the entries after `start`, and the configurations among them.
 * Owns    index arithmetic, the search for conflicts, truncation and trimming, and which configuration is active.
 * Leaves  durability to the caller: the log in memory may be ahead of the disk.
 *
 * raft-log/consecutive. Indexes are consecutive from `start.index + 1`. Terms never decrease along the log.
 * raft-log/hash-chain. The chain of each entry follows from the entry before it (`chainHash`). Two logs with equal
 *     chains are equal.
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex, type Term } from "../../base/ids.ts";
import { type Configuration, decodeConfiguration } from "../contract/configuration.ts";
import type { LogStart } from "../contract/core.ts";
import { chainHash, type LogRecord, RecordKind } from "../contract/record.ts";

interface IndexedConfiguration {
  readonly index: LogIndex;
  readonly configuration: Configuration;
}

export class RaftLog {
  #start: LogStart;
  #entries: LogRecord[] = [];
  /** The configurations in entries that are still in the log, oldest first. */
  #configurations: IndexedConfiguration[] = [];

  constructor(start: LogStart) {
    this.#start = start;
  }

  get start(): LogStart {
    return this.#start;
  }

  get firstIndex(): LogIndex {
    return logIndex(this.#start.index + 1);
  }

  get lastIndex(): LogIndex {
    return logIndex(this.#start.index + this.#entries.length);
  }

  get lastTerm(): Term {
    return this.#entries.at(-1)?.term ?? this.#start.term;
  }

  get lastChain(): number {
    return this.#entries.at(-1)?.chain ?? this.#start.chain;
  }

  /** The newest configuration, committed or not. It takes effect as soon as it is appended (thesis 4.1). */
  get configuration(): Configuration {
    return this.#configurations.at(-1)?.configuration ?? this.#start.configuration;
  }

  get configurationIndex(): LogIndex {
    return this.#configurations.at(-1)?.index ?? this.#start.index;
  }

  entry(index: LogIndex): LogRecord | undefined {
    return this.#entries[index - this.#start.index - 1];
  }

  /** Undefined below the start and above the end of the log. */
  termAt(index: LogIndex): Term | undefined {
    return index === this.#start.index ? this.#start.term : this.entry(index)?.term;
  }

  chainAt(index: LogIndex): number | undefined {
    return index === this.#start.index ? this.#start.chain : this.entry(index)?.chain;
  }

  configurationAt(index: LogIndex): Configuration {
    return (this.#configurations.findLast((it) => it.index <= index) ?? this.#start).configuration;
  }

  startAt(index: LogIndex): LogStart | undefined {
    const termThere = this.termAt(index);
    const chain = this.chainAt(index);
    if (termThere === undefined || chain === undefined) return undefined;
    return { index, term: termThere, chain, configuration: this.configurationAt(index) };
  }

  /** The entries from `from` to `to`, but at most `bytesMax` bytes of bodies. At least one entry is returned. */
  slice(from: LogIndex, to: LogIndex, bytesMax: number): readonly LogRecord[] {
    const out: LogRecord[] = [];
    let bytes = 0;
    for (let index = from; index <= to; index = logIndex(index + 1)) {
      const entry = this.entry(index);
      assert(entry !== undefined, "slice inside the log", { from, to, start: this.#start.index });
      bytes += entry.body.length;
      if (out.length > 0 && bytes > bytesMax) break;
      out.push(entry);
    }
    return out;
  }

  /** Appends a new entry with the given term. */
  make({ kind, term, body, bodyCrc }: { kind: RecordKind; term: Term; body: Uint8Array; bodyCrc: number }): LogRecord {
    const chain = chainHash(this.lastChain, term, bodyCrc);
    const entry: LogRecord = { kind, index: logIndex(this.lastIndex + 1), term, chain, body, bodyCrc };
    this.push(entry);
    return entry;
  }

  push(entry: LogRecord): void {
    assert(entry.index === this.lastIndex + 1, "raft-log/consecutive: consecutive indexes", {
      index: entry.index,
      last: this.lastIndex,
    });
    assert(entry.term >= this.lastTerm, "raft-log/consecutive: terms never fall", {
      term: entry.term,
      last: this.lastTerm,
    });
    assert(
      entry.chain === chainHash(this.lastChain, entry.term, entry.bodyCrc),
      "raft-log/hash-chain: the chain holds",
      {
        index: entry.index,
        term: entry.term,
      },
    );
    this.#entries.push(entry);
    if (entry.kind === RecordKind.configuration) {
      this.#configurations.push({ index: entry.index, configuration: decodeConfiguration(entry.body) });
    }
  }

  /** Removes `from` and everything above it. */
  truncate(from: LogIndex): void {
    assert(from > this.#start.index, "truncation above the start", { from, start: this.#start.index });
    this.#entries.length = from - this.#start.index - 1;
    while ((this.#configurations.at(-1)?.index ?? 0) >= from) this.#configurations.pop();
  }

  /** Drops everything up to `start.index`, which must be in the log. */
  trim(start: LogStart): void {
    if (start.index <= this.#start.index) return;
    assert(this.chainAt(start.index) === start.chain, "a trim point lies on this log", { index: start.index });
    this.#entries.splice(0, start.index - this.#start.index);
    this.#configurations = this.#configurations.filter((c) => c.index > start.index);
    this.#start = start;
  }

  /** Drops everything. The log now begins after `start`. */
  reset(start: LogStart): void {
    this.#start = start;
    this.#entries = [];
    this.#configurations = [];
  }

  /**
   * The highest index up to `index` whose term is at most `maxTerm`. When the logs of a leader and a follower differ,
   * this is the highest index at which they may still be equal (the accelerated backtracking of Ongaro 2014, section
   * 3.5).
   */
  lastIndexWithTermAtMost(index: LogIndex, maxTerm: Term): LogIndex {
    let at = Math.min(index, this.lastIndex);
    while (at > this.#start.index && (this.termAt(logIndex(at)) ?? 0) > maxTerm) at--;
    return logIndex(Math.max(at, this.#start.index));
  }
}
