/** Bugs of transactions over tablets: what a tablet accepts, what a gateway concludes, what recovery does. */
import type { Mutant } from "./mutant.ts";

const leader = "src/txn/tablet/tablet-leader.ts";
const others = "src/txn/tablet/write-conflicts.ts";
const participant = "src/txn/tablet/participant.ts";
const validation = "src/txn/tablet/validation.ts";
const coordinator = "src/txn/gateway/coordinator.ts";
const recovery = "src/txn/recovery/recovery.ts";
const statement = "src/txn/gateway/statement-machine.ts";
const transactionState = "src/txn/gateway/transaction-state.ts";
const merging = "src/txn/tablet/tablet-merge.ts";
const safePoint = "src/txn/gc-safe-point.ts";

export const txnMutants: readonly Mutant[] = [
  // What a leader evaluates
  {
    name: "written-under-a-read",
    engine: "txn",
    invariant: "tablet-leader/no-write-below-read",
    edits: [
      {
        file: leader,
        find: "if (!this.#timestampCache.isReadAt(key, at)) continue;",
        replace: "if (!this.#timestampCache.isReadAt(key, at) || at >= 0) continue;",
      },
    ],
    why: "a write is placed at or below a timestamp at which its key was read",
  },
  {
    name: "new-leader-without-its-mark",
    engine: "unit",
    test: "src/txn/tablet/tablet-leader.test.ts", // the simulation needs more than 500 runs
    invariant: "tablet-leader/no-write-below-read",
    edits: [{ file: leader, find: "new TimestampCache(served, {", replace: "new TimestampCache(read, {" }],
    why: "a write is placed below a read that the last leader had served",
  },
  {
    name: "entry-in-flight-not-seen-by-readers",
    engine: "txn",
    invariant: "tablet-leader/in-flight-intents",
    edits: [
      {
        file: others,
        find: "if (flight.at <= at && flight.transaction !== transaction)",
        replace: "if (flight.at < 0)",
      },
      {
        file: others,
        find: "if (flight.at > at || flight.transaction === transaction) continue;",
        replace: "if (flight.at > 0) continue;",
      },
    ],
    why: "a read between a write's evaluation and its application misses the write",
  },
  {
    name: "intent-not-waited-for",
    engine: "txn",
    invariant: "tablet-leader/read-waits",
    edits: [
      {
        file: others,
        find: "if (intent !== undefined && intent.at <= at && intent.transaction !== transaction) {",
        replace: "if (intent !== undefined && intent.at < 0) {",
      },
    ],
    why: "a read returns the old value although a newer one is committed, and not resolved yet",
  },
  {
    name: "gaps-between-rows-not-stamped",
    engine: "txn",
    invariant: "tablet-leader/read-waits",
    edits: [
      {
        file: "src/txn/tablet/leader-reads.ts",
        find: "timestampCache.raiseRange(covered, at);",
        replace: "for (const [key] of rows) timestampCache.raise(key, at);",
      },
    ],
    why: "a new row is placed below a scan that found nothing there",
  },
  // What every replica decides
  {
    name: "entry-of-another-term-applied",
    engine: "txn",
    invariant: "participant/same-term",
    edits: [
      {
        file: participant,
        find: "if (command.term !== term) return STALE_TERM; // participant/same-term\n    if (!isWithin(state.range, command.work)) return this.#wrongTablet();\n    const { transaction, at, work }",
        replace:
          "if (!isWithin(state.range, command.work)) return this.#wrongTablet();\n    const { transaction, at, work }",
      },
      {
        file: participant,
        find: "if (command.term !== term) return STALE_TERM; // participant/same-term",
        replace: "",
      },
    ],
    why: "an entry of a lost leader is placed below reads of the next one",
  },
  {
    name: "last-decision-wins",
    engine: "txn",
    invariant: "participant/final-decision",
    edits: [
      {
        file: participant,
        find: 'if (before !== undefined && before.type !== "staging") return { type: "decided", decision: before };',
        replace:
          'if (before !== undefined && before.type !== "staging") return this.#decided(transaction, anchor, decision);',
      },
    ],
    why: "recovery has aborted the transaction, and its gateway wakes up and commits it",
  },
  {
    name: "foreign-intent-overwritten",
    engine: "txn",
    invariant: "participant/intent-ends",
    edits: [
      {
        file: validation,
        find: "if (intent.transaction !== transaction) return blockedBy(key, intent);",
        replace: "if (intent.transaction !== transaction) continue;",
      },
    ],
    why: "a prepared write is lost when its transaction is committed",
  },
  {
    name: "forgotten-with-the-horizon",
    engine: "txn",
    invariant: "participant/forbidden",
    edits: [
      {
        file: participant,
        find: "const forgotten = forget < state.horizon ? forget : state.horizon;",
        replace: "const forgotten = state.horizon;",
      },
    ],
    why: "a decision is deleted while a tablet still has an intent of the transaction",
  },
  {
    name: "horizon-over-an-intent",
    engine: "txn",
    invariant: "participant/horizon-below",
    edits: [
      {
        file: merging,
        find: "if (at <= least) least = timestamp(at - 1);",
        replace: "if (at < 0) least = timestamp(at - 1);",
      },
    ],
    why: "a prepared write cannot be committed any more when its decision comes",
  },
  {
    name: "forgotten-though-some-keys-are-silent",
    engine: "txn",
    invariant: "safe-point/covers-all-keys",
    edits: [
      {
        file: safePoint,
        find: "if (missing.length > 0) return;",
        replace: "if (responses.length === 0) return;",
      },
    ],
    why: "a record is deleted while a tablet that the directory does not know yet has an intent of its transaction",
  },
  {
    name: "old-intents-not-counted",
    engine: "txn",
    invariant: "safe-point/settled",
    edits: [
      { file: participant, find: "if (start < settled) settled = start;", replace: "if (start < 0) settled = start;" },
    ],
    why: "a record is deleted while a tablet that has responded has an intent of its transaction",
  },
  {
    name: "number-of-a-lock-granted-twice",
    engine: "txn",
    invariant: "lock-table/grant-number",
    edits: [
      { file: leader, find: "this.#locks.raiseLow(read);", replace: "" },
      { file: leader, find: "low: served,", replace: "low," },
    ],
    why: "after a merge a lock that was lost is mistaken for one that was held without a break",
  },
  // What is validated
  {
    name: "locks-trusted-at-prepare",
    engine: "txn",
    invariant: "validation/locked-version",
    edits: [
      {
        file: validation,
        find: "if (newest !== undefined && newest.timestamp > seen && !onlyCompatibleWrites(state, key, strength, newest, seen))",
        replace:
          "if (newest !== undefined && newest.timestamp < 0 && !onlyCompatibleWrites(state, key, strength, newest, seen))",
      },
    ],
    why: "a lock that was lost with its leader still counts, and an update is lost",
  },
  {
    name: "absent-keys-not-looked-at-again",
    engine: "txn",
    invariant: "validation/absent-key",
    edits: [
      {
        file: validation,
        find: "else if (newest.value !== undefined) return changed(key);",
        replace: "else if (newest.timestamp < 0) return changed(key);",
      },
    ],
    why: "two transactions insert the same key, and both commit",
  },
  {
    name: "phantoms-not-validated",
    engine: "txn",
    invariant: "validation/read-ranges",
    edits: [
      {
        file: validation,
        find: "const key = state.changed(range, snapshot, at);\n    if (key !== undefined) return changed(key);",
        replace:
          "const key = state.changed(range, snapshot, at);\n    if (key !== undefined && state.get(key, snapshot) !== undefined) return changed(key);",
      },
    ],
    why: "a new row in a scanned range is not noticed",
  },
  {
    name: "prepared-writes-not-validated-against",
    engine: "txn",
    invariant: "validation/read-ranges",
    edits: [
      {
        file: validation,
        find: "if (found !== undefined) return blockedBy(found.key, found.intent);",
        replace: "if (found !== undefined && at < 0) return blockedBy(found.key, found.intent);",
      },
    ],
    why: "two transactions that each read what the other writes both commit",
  },
  {
    name: "refused-attempt-prepared",
    engine: "txn",
    invariant: "validation/stale-attempt",
    edits: [
      {
        file: validation,
        find: "if (rejectedAttempt(state, transaction) >= attempt) return FORBIDDEN;",
        replace: "",
      },
    ],
    why: "recovery has aborted the transaction, because this prepare was rejected",
  },
  // What a gateway concludes
  {
    name: "staged-before-validated",
    engine: "txn",
    invariant: "commit/validate-first",
    edits: [
      {
        file: coordinator,
        find: "if (round.unwritten.length === 0) return this.#validated(round, nowMs);",
        replace:
          "if (round.unwritten.length === 0 || (round.written.length > 1 && !isLast)) return this.#validated(round, nowMs);",
      },
      {
        file: coordinator,
        find: '#startRound(at: Timestamp, nowMs: number): readonly CoordinatorEffect[] {\n    if (this.#phase.type !== "timing") return NOTHING;',
        replace:
          '#startRound(at: Timestamp, nowMs: number, isLast = false): readonly CoordinatorEffect[] {\n    if (this.#phase.type !== "timing" && !isLast) return NOTHING;',
      },
      {
        file: coordinator,
        find: "return isYes(tally) ? this.#allPrepared(round) : this.#afterRejection(tally, nowMs);",
        replace:
          "if (!isYes(tally)) return this.#afterRejection(tally, nowMs);\n    return round.unwritten.length === 0 ? this.#allPrepared(round) : this.#startRound(round.at, nowMs, true);",
      },
      {
        file: coordinator,
        find: "return needsRetry(tally) ? this.#retry(tally, nowMs) : this.#validated(round, nowMs);",
        replace:
          "if (needsRetry(tally)) return this.#retry(tally, nowMs);\n    return this.#attempt > 0 ? this.#allPrepared(round) : this.#validated(round, nowMs);",
      },
    ],
    why: "a gateway dies before the validation, and recovery finds everything prepared",
  },
  {
    name: "only-read-not-validated",
    engine: "txn",
    invariant: "commit/validate-first",
    edits: [
      {
        file: coordinator,
        find: "if (round.unwritten.length === 0) return",
        replace: "if (round.unwritten.length >= 0) return",
      },
    ],
    why: "tablets that were only read do not validate: write skew",
  },
  {
    name: "another-attempt-after-silence",
    engine: "txn",
    invariant: "commit/one-attempt",
    edits: [
      {
        file: coordinator,
        find: "if (!tally.isUnknown) return this.#retry(tally, nowMs);",
        replace: "if (nowMs >= 0) return this.#retry({ ...tally, isUnavailable: true }, nowMs);",
      },
      { file: coordinator, find: "if (this.#attempt === 1 && !isDoubtful) return", replace: "if (!isDoubtful) return" },
    ],
    why: "recovery commits the first attempt while the second one is in progress",
  },
  {
    name: "silence-counted-as-yes",
    engine: "txn",
    invariant: "commit/commit-point",
    edits: [
      {
        file: "src/txn/gateway/response-tally.ts",
        find: "return rejection === undefined && decision === undefined && !isUnknown && !needsRetry(tally);",
        replace:
          "return rejection === undefined && decision === undefined && isUnknown !== undefined && !needsRetry(tally);",
      },
    ],
    why: "a transaction is committed although one tablet has not prepared",
  },
  {
    name: "reported-before-it-is-decided",
    engine: "txn",
    invariant: "commit/commit-point",
    edits: [
      {
        file: coordinator,
        find: 'const report = this.#options.form === "staged" ? this.#report({ type: "committed", at }) : NOTHING;',
        replace: 'const report = this.#report({ type: "committed", at });',
      },
    ],
    why: "in the plain form recovery may still abort what is only prepared",
  },
  {
    name: "one-phase-commit-repeated-at-another-timestamp",
    engine: "txn",
    invariant: "commit/probe-before-retry",
    edits: [
      {
        file: coordinator,
        find: 'if (response.type === "unknown") return this.#probe(at, key);',
        replace: 'if (response.type === "unknown") return this.#pause(nowMs);',
      },
    ],
    why: "its response was lost, and it is committed twice",
  },
  {
    name: "probe-passes-the-commit-in-flight",
    engine: "txn",
    invariant: "commit/probe-before-retry",
    edits: [
      {
        file: coordinator,
        find: "const transaction = transactionId({ start: at, process: processOf(this.#work.transaction), counter: 0 });",
        replace: "const { transaction } = this.#work;",
      },
    ],
    why: "the probe finds nothing, then the entry is applied, and the transaction is committed twice",
  },
  {
    name: "unknown-reported-as-retry",
    engine: "txn",
    invariant: "commit/commit-point",
    edits: [
      {
        file: coordinator,
        find: 'phase.type === "probing") return this.#end({ type: "unknown" });',
        replace: 'phase.type === "probing") return this.#end(UNAVAILABLE);',
      },
      {
        file: coordinator,
        find: 'if (this.#mayCommit) return this.#report({ type: "unknown" });',
        replace: "if (this.#mayCommit) return this.#report(UNAVAILABLE);",
      },
    ],
    why: "the client retries a transaction that is committed already",
  },
  {
    name: "resolved-before-it-is-decided",
    engine: "txn",
    invariant: "commit/durable-decision",
    edits: [
      {
        file: coordinator,
        find: 'return [...report, ...this.#decide(decision, { type: "retry", why: "forbidden" })];',
        replace: 'return [...report, ...this.#decided(decision, { type: "retry", why: "forbidden" })];',
      },
    ],
    why: "some writes are visible, and recovery aborts the rest",
  },
  // Recovery
  {
    name: "committed-with-one-part-missing",
    engine: "txn",
    invariant: "recovery/all-prepared",
    edits: [
      {
        file: recovery,
        find: 'if (final !== undefined && final.type !== "prepared") phase.isForbidden = true;',
        replace: 'if (final !== undefined) phase.isForbidden = final.type !== "prepared";',
      },
    ],
    why: "recovery considers only the last tablet that has responded",
  },
  {
    name: "decision-on-an-older-attempt",
    engine: "txn",
    invariant: "recovery/names-attempt",
    edits: [
      {
        file: participant,
        find: "if (ifAttempt !== undefined && ifAttempt !== before.attempt) return UNDECIDED;",
        replace: "",
      },
    ],
    why: "recovery aborts a transaction that was staged again, and committed, since it read the record",
  },
  {
    name: "intents-of-a-silent-gateway-removed",
    engine: "txn",
    invariant: "recovery/decide-first",
    edits: [
      {
        file: recovery,
        find: 'return state.type === "none" ? this.#decide({ type: "aborted" }, 0, this.#keys) : this.#forbid(state);',
        replace: 'return state.type === "none" ? this.#resolve({ type: "aborted" }, this.#keys) : this.#forbid(state);',
      },
    ],
    why: "recovery removes an intent without writing ABORTED, and the gateway commits the other writes",
  },
  // What a transaction reads and writes
  {
    name: "snapshot-of-each-statement",
    engine: "txn",
    invariant: "isolation/one-timestamp",
    edits: [
      {
        file: statement,
        find: 'if (state.options.level !== "read-committed" && state.snapshot !== TIMESTAMP_ZERO) return',
        replace: 'if (state.options.level !== "read-committed" && state.snapshot < TIMESTAMP_ZERO) return',
      },
    ],
    why: "also at the higher levels: a change before the last statement is not noticed",
  },
  {
    name: "last-to-commit-wins",
    engine: "txn",
    invariant: "isolation/no-lost-update",
    edits: [
      {
        file: "src/txn/gateway/held-locks.ts",
        find: "if (lock === undefined) checks.set(name, { key, strength, seen: snapshot });",
        replace: "if (lock === undefined) checks.delete(name);",
      },
    ],
    why: "at REPEATABLE READ an update after the snapshot is lost",
  },
  {
    name: "rolled-back-reads-forgotten",
    engine: "txn",
    invariant: "isolation/reads-validated",
    edits: [
      {
        file: transactionState,
        find: "return { writes, locks: this.locks.position, sequence:",
        replace: "return { writes, locks: this.locks.position, ...{ back: this.#reads.mark() }, sequence:",
      },
      {
        file: transactionState,
        find: "const { writes } = to;",
        replace: "const { writes } = to;\n    (to as { back?: () => void }).back?.();",
      },
      {
        file: transactionState,
        find: "for (const key of dropped) this.noteRead(singleKeyRange(key));",
        replace: "",
      },
      {
        file: "src/txn/gateway/read-set.ts",
        find: "  add(range: KeyRange): void {",
        replace:
          "  mark(): () => void {\n    const spans = [...this.#spans];\n    return () => (this.#spans = spans);\n  }\n\n  add(range: KeyRange): void {",
      },
    ],
    why: "what the client read after a savepoint is not validated after rolling back",
  },
  {
    name: "missing-rows-not-validated",
    engine: "txn",
    invariant: "isolation/reads-validated",
    edits: [
      {
        file: statement,
        find: "this.#storeValue(key, final.values[i]?.value);\n      if (this.#latest === undefined) this.#state.noteRead(singleKeyRange(key));",
        replace:
          "this.#storeValue(key, final.values[i]?.value);\n      if (final.values[i] !== undefined) this.#state.noteRead(singleKeyRange(key));",
      },
    ],
    why: "a read that found no value is not validated",
  },
  {
    name: "scan-guards-its-rows-alone",
    engine: "txn",
    invariant: "scan-cursor/exact-coverage",
    edits: [
      {
        file: "src/txn/gateway/scan-cursor.ts",
        find: "this.#covered = reverse ? { from: key, to: range.to } : { from: range.from, to: successor(key) };",
        replace: "this.#covered = { from: key, to: successor(key) };",
      },
    ],
    why: "a scan that stops at its limit does not validate the gaps between its rows",
  },
  {
    name: "value-of-a-lock-that-is-released",
    engine: "txn",
    invariant: "isolation/locked-value",
    edits: [
      {
        file: "src/txn/gateway/transaction-state.ts",
        find: 'return this.options.level === "read-committed" && this.savepoints.length === 0 &&',
        replace: 'return this.options.level === "read-committed" &&',
      },
    ],
    why: "a deposed leader shows an overwritten value, and after a rollback to a savepoint no commit detects it",
  },
  // Merges
  {
    name: "sealed-tablet-goes-on",
    engine: "txn",
    invariant: "tablet-merge/sealed",
    edits: [
      {
        file: participant,
        find: 'if (this.#merging.phase !== "open") return this.#closedResult(command);',
        replace: 'if (this.#merging.phase === "retired") return this.#closedResult(command);',
      },
      {
        file: leader,
        find: 'if (this.#phase !== "open") return this.#reject(id, request, this.#closedResponse());',
        replace: 'if (this.#phase === "retired") return this.#reject(id, request, this.#closedResponse());',
      },
    ],
    why: "writes after the seal are missing in what the neighbour takes over",
  },
  {
    name: "merge-loses-records",
    engine: "txn",
    invariant: "tablet-merge/sealed",
    edits: [
      {
        file: merging,
        find: "mergeRows(state, rows);",
        replace: 'mergeRows(state, rows.filter(({ space }) => space === "rejection"));',
      },
    ],
    why: "decisions in the merged tablet are lost with it",
  },
  {
    name: "reads-of-the-merged-tablet-forgotten",
    engine: "txn",
    invariant: "tablet-merge/read-timestamp",
    edits: [
      { file: merging, find: "read: read > metadata.read ? read : metadata.read", replace: "read: metadata.read" },
    ],
    why: "a write is placed below a read that the merged tablet had served",
  },
];
