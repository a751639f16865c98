/**
 * Watches every tablet and every client of a simulated cluster, and fails immediately when they contradict each other.
 * See docs/internals/two-phase-commit.md for the invariants of the protocol.
 *
 * ledger/atomic. Every key of a transaction has the same outcome.
 * ledger/durable-decision. A version comes only from a durable decision, at its timestamp.
 * ledger/final-decision. A decision never changes.
 * ledger/nothing-left. After a time limit nothing is left: no intent, no run, no lock, no record without a decision.
 * ledger/true-outcome. The outcome that a client got is true, and stays true. It gets one.
 * ledger/stable-reads. What a tablet returned for a timestamp is still there at the end: no write was placed below a
 *     read.
 * ledger/grant-number. A number under which a row lock was granted never stands for another lock of that row.
 */
import { assert } from "../../base/assert.ts";
import { equalBytes } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { intersectRanges, type KeyRange, singleKeyRange } from "../../keyspace/key-range.ts";
import type { TabletState, Version } from "../../keyspace/tablet-state.ts";
import { keyName } from "../key-name.ts";
import { valueOf } from "../tablet/stored-value.ts";
import type { TabletCommand, TabletResult } from "../tablet/tablet-command.ts";
import {
  type Decision,
  isRead,
  type TabletRequest,
  type TabletResponse,
  type TransactionId,
  type Write,
} from "../tablet-protocol.ts";
import type { TransactionOutcome } from "../transaction-service.ts";

interface Entry {
  readonly writes: readonly Write[];
  decision: Decision | undefined;
  reported: TransactionOutcome | undefined;
}

/** A tablet's response to a read: rows with the timestamps of their versions, in key order. */
interface ServedRead {
  readonly at: Timestamp;
  readonly range: KeyRange;
  readonly rows: readonly string[];
}

export class Ledger {
  readonly #entries = new Map<TransactionId, Entry>();
  /** By key and number. */
  readonly #grants = new Map<string, TransactionId>();
  readonly #reads: ServedRead[] = [];

  /** The writes that a transaction is about to commit. */
  writes(transaction: TransactionId, writes: readonly Write[]): void {
    this.#entries.set(transaction, {
      decision: undefined,
      reported: undefined,
      ...this.#entries.get(transaction),
      writes,
    });
  }

  /** Called for each response of a tablet's leader, whether it is delivered or not. */
  onResponse(request: TabletRequest, response: TabletResponse): void {
    if (isRead(request) && request.sequence !== undefined) return; // ledger/own-writes
    if (request.type === "try-locks" && response.type === "grants") {
      for (const [i, lock] of request.locks.entries()) {
        const [single, grant] = [{ ...lock, transaction: request.transaction, waitMs: 0 }, response.grants[i]];
        if (grant !== undefined) this.onResponse({ ...single, type: "lock" }, { ...grant, type: "locked" });
      }
    }
    if (request.type === "scan-ranges" && response.type === "pages") {
      for (const [i, scan] of request.scans.entries()) {
        const page = response.pages[i];
        if (page !== undefined) this.onResponse({ ...request, ...scan, type: "scan" }, { ...page, type: "rows" });
      }
    }
    if (request.type === "lock" && response.type === "locked") {
      const name = `${keyName(request.key)}@${response.grant}`;
      const holder = this.#grants.get(name) ?? request.transaction;
      assert(holder === request.transaction, "ledger/grant-number: a number stands for one lock", {
        request,
        response,
        holder,
      });
      this.#grants.set(name, holder);
    }
    if (request.type === "read" && response.type === "values") {
      for (const [i, key] of request.keys.slice(0, response.values.length).entries()) {
        const seen = response.values[i]?.timestamp;
        this.#reads.push({
          at: request.at,
          range: singleKeyRange(key),
          rows: seen === undefined ? [] : [rowName(key, seen)],
        });
      }
    }
    if (request.type !== "scan" || response.type !== "rows") return;
    const { at, range, reverse } = request;
    const { more } = response;
    const covered =
      more === undefined ? range : reverse ? { from: more, to: range.to } : { from: range.from, to: more };
    const rows = response.rows.map(([key, { timestamp }]) => rowName(key, timestamp));
    this.#reads.push({ at, range: covered, rows: reverse ? rows.reverse() : rows });
  }

  isUnknown(transaction: TransactionId): boolean {
    return !this.#entries.has(transaction);
  }

  reported(transaction: TransactionId, outcome: TransactionOutcome): void {
    const entry = this.#entries.get(transaction);
    if (entry === undefined || entry.writes.length === 0) return;
    assert(entry.reported === undefined, "ledger/true-outcome: reported once", { transaction });
    entry.reported = outcome;
    this.#agree(transaction, entry);
  }

  /** Called after each command that a tablet has applied. */
  applied(command: TabletCommand, result: TabletResult, state: TabletState): void {
    if ("merge" in command) return;
    switch (command.type) {
      case "commit":
        return; // the gateways of this world have no local tablets
      case "one-phase-commit": {
        if (result.type !== "yes") return;
        const { transaction, at } = command;
        this.#decided(transaction, { type: "committed", attempt: 0, at });
        for (const { key } of command.work.writes)
          assert(state.get(key, at)?.timestamp === at, "ledger/atomic: every key is written atomically");
        return;
      }
      case "decide":
        if (result.type === "decided") this.#decided(command.transaction, result.decision);
        return;
      case "resolve": {
        if (result.type !== "done" || command.keys.length === 0) return;
        const { decision } = this.#entry(command.transaction);
        const isStanding = decision !== undefined && same(decision, command.decision);
        assert(isStanding, "ledger/durable-decision: resolved by a decision that stands", { command, decision });
        return;
      }
      case "resolve-run": {
        if (result.type !== "done") return;
        // run-commit/decide-then-resolve: an abort by the gateway needs no record, but is as final as one.
        if (command.decision.type === "aborted") return this.#decided(command.transaction, command.decision);
        const { decision } = this.#entry(command.transaction);
        const isStanding = decision !== undefined && same(decision, command.decision);
        assert(isStanding, "ledger/durable-decision: a run is committed by a decision that stands", {
          command,
          decision,
        });
        return;
      }
      case "flush":
      case "discard":
      case "seal-run":
      case "prepare-run":
      case "mark-prepared":
      case "prepare":
      case "forbid":
      case "collect":
      case "clear-range":
      case "scrub":
      case "park":
      case "unpark":
      case "split":
        return;
    }
  }

  decisionOf(transaction: TransactionId): Decision | undefined {
    return this.#entries.get(transaction)?.decision;
  }

  /** At the end: the tablets contain exactly what the decisions say. */
  compare(stateOf: (key: Uint8Array) => TabletState, allVersions: Iterable<readonly [Uint8Array, Timestamp]>): void {
    const committed = new Map<Timestamp, TransactionId>();
    /** By key, the last write at or below the horizon. Older ones may be garbage collected. */
    const last = new Map<string, Write & { readonly at: Timestamp }>();
    for (const [transaction, entry] of this.#entries) {
      const { decision, reported, writes } = entry;
      if (reported?.type === "committed")
        assert(decision !== undefined, "ledger/atomic: a reported commit is in a log", transaction);
      if (decision?.type !== "committed") continue;
      assert(!committed.has(decision.at), "two transactions at one timestamp", { transaction });
      committed.set(decision.at, transaction);
      for (const write of writes) {
        const { key, value } = write;
        const state = stateOf(key);
        if (decision.at <= state.horizon) {
          const name = keyName(key);
          if ((last.get(name)?.at ?? 0) < decision.at) last.set(name, { ...write, at: decision.at });
          continue;
        }
        const version = state.get(key, decision.at);
        assert(version?.timestamp === decision.at, "ledger/atomic: a committed write is there", {
          transaction,
          reported,
        });
        assert(isValue(version, value), "ledger/atomic: with its value", { transaction });
      }
    }
    for (const { key, value, at } of last.values()) {
      const state = stateOf(key);
      const version = state.get(key, state.horizon);
      const exists = version === undefined ? value === undefined : version.timestamp === at && isValue(version, value);
      assert(exists, "ledger/atomic: the last committed write below the horizon is there", {
        at,
        found: version?.timestamp,
      });
    }
    for (const [key, at] of allVersions) {
      const transaction = committed.get(at);
      const matches =
        transaction !== undefined && this.#entry(transaction).writes.some((write) => equalBytes(write.key, key));
      assert(matches, "ledger/durable-decision: no version without a committed transaction that wrote it", {
        key: [...key],
        at,
        transaction,
      });
    }
  }

  /** ledger/stable-reads: `tablets`: in the order of keys. Reads below a horizon cannot be compared any more. */
  compareReads(tablets: readonly TabletState[]): void {
    for (const { at, range, rows } of this.#reads) {
      const holders = tablets.filter((state) => intersectRanges(state.range, range) !== undefined);
      if (holders.some(({ horizon }) => at < horizon)) continue;
      const found = holders.flatMap((state) =>
        [...state.scan(range, { at })].map(([key, { timestamp }]) => rowName(key, timestamp)),
      );
      const isSame = found.length === rows.length && found.every((row, i) => row === rows[i]);
      assert(isSame, "ledger/stable-reads: what was read at a timestamp is still there", { at, read: rows, found });
    }
  }

  counts(): Readonly<Record<"committed" | "retry" | "aborted" | "unknown" | "unreported", number>> {
    const counts = { committed: 0, retry: 0, aborted: 0, unknown: 0, unreported: 0 };
    for (const { reported } of this.#entries.values()) counts[reported?.type ?? "unreported"]++;
    return counts;
  }

  #decided(transaction: TransactionId, decision: Decision): void {
    const entry = this.#entry(transaction);
    assert(
      entry.decision === undefined || same(entry.decision, decision),
      "ledger/final-decision: a decision never changes",
      {
        transaction,
        before: entry.decision,
        decision,
      },
    );
    entry.decision = decision;
    this.#agree(transaction, entry);
  }

  /** ledger/true-outcome */
  #agree(transaction: TransactionId, { decision, reported }: Entry): void {
    if (decision === undefined || reported === undefined || reported.type === "unknown") return;
    if (reported.type === "committed") {
      const isTrue = decision.type === "committed" && decision.at === reported.at;
      assert(isTrue, "ledger/true-outcome: reported as committed", { transaction, reported, decision });
    } else
      assert(decision.type === "aborted", "ledger/true-outcome: reported as not committed", {
        transaction,
        reported,
        decision,
      });
  }

  #entry(transaction: TransactionId): Entry {
    const entry = this.#entries.get(transaction);
    assert(entry !== undefined, "an unknown transaction", { transaction });
    return entry;
  }
}

function isValue({ value: stored }: Version, value: Uint8Array | undefined): boolean {
  const there = stored === undefined ? undefined : valueOf(stored);
  return there === undefined || value === undefined ? there === value : equalBytes(there, value);
}

const rowName = (key: Uint8Array, at: Timestamp): string => `${keyName(key)}@${at}`;

const same = (a: Decision, b: Decision): boolean =>
  a.type === "aborted" || b.type === "aborted" ? a.type === b.type : a.at === b.at;
