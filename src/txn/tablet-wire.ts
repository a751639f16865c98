/**
 * The wire format of `tablet-protocol.ts` and of deadlock messages between nodes.
 * Owns    the version at the start of each message, and strict decoding: anything else is a `BytesError`, regardless of
 *         the sender.
 * Leaves  the choice of the tablet and the timeout to the connection; `request-check.ts` checks whether a request makes
 *         sense.
 * Source  RFC 4506, section 4 (no field names on the wire, because both ends know the version; a tag before each
 *         variant).
 *
 * Decoded keys and values are views of the message, which must not change while they are used. Durations lose their
 * fractions: a timeout is rounded up, a heartbeat age down.
 */
import { BytesError, EMPTY_BYTES } from "../base/bytes.ts";
import * as c from "../base/codec.ts";
import { userAccount } from "../base/ledger.ts";
import { timestamp } from "../base/timestamp.ts";
import { keyRange as range } from "../keyspace/key-range.ts";
import type { DeadlockMessage } from "./deadlock.ts";
import {
  isLocking,
  isRead,
  type LockGrant,
  type LockTerms,
  type ReadWait,
  type TabletRequest,
  type TabletResponse,
  type TabletWork,
  type VersionedValue,
  type VersionPage,
  type WatchedKey,
  type Write,
} from "./tablet-protocol.ts";
import {
  decision,
  keys,
  logged,
  ranges,
  recordState,
  results,
  rows,
  strength,
  transaction,
  transactions,
  watchedKeys,
} from "./wire-parts.ts";

const VERSION = 1;
/** In place of the version: the `wait` of the read that follows. */
const WAIT = 0x80;
/** The same for the `terms` of a request for locks. */
const TERMS = 0x81;

/** An infinite wait stays effectively infinite. */
const waitMs = c.varint.map((ms: number) => Math.min(Math.ceil(ms), Number.MAX_SAFE_INTEGER), Number);
const wait = c.struct<ReadWait>({ waitMs, ignored: c.list(c.timestamp) });
const terms = c.struct<LockTerms>({
  account: c.text.map(
    (account: LockTerms["account"]) => account ?? "",
    (name) => (name === "" ? undefined : userAccount(name)),
  ),
  asOf: c.nonZero(c.timestamp),
});

const writeStrength = c.oneOf(["update", "no-key-update"]);
/** Not a `struct`: a deletion needs the field `value` too, which tells a write from a lock (`tablet/validation.ts`). */
const write = new c.Codec<Write>(
  (out, { key, strength, value }) => {
    writeStrength.write(out.bytes(key), strength);
    c.optionalBytes.write(out, value);
  },
  (input) => ({ key: input.bytes(), strength: writeStrength.read(input), value: c.optionalBytes.read(input) }),
);

const work = c.struct<TabletWork>({
  writes: c.list(write),
  locks: c.list(c.struct({ key: c.bytes, strength, seen: c.timestamp, grant: c.nonZero(c.u53) })),
  absent: keys,
  reads: ranges,
  snapshot: c.timestamp,
});

/** The ends of watched ranges follow all keys. Only nodes send them: a client cannot watch a range. */
const watchedRanges = new c.Codec<readonly WatchedKey[]>(
  (out, watched) => {
    watchedKeys.write(out, watched);
    for (const { to = EMPTY_BYTES } of watched) out.bytes(to);
  },
  (input) =>
    watchedKeys.read(input).map((watched) => {
      const to = input.bytes();
      return to.length === 0 ? watched : { ...watched, to };
    }),
);

const reader = { at: c.timestamp, transaction: c.optional(transaction), ...c.unsent("wait") };
const locker = { transaction, ...c.unsent("terms") };
const attempt = { transaction, attempt: c.varint, at: c.timestamp, anchor: c.bytes };
const epoch = c.nonZero(c.varint);
const sequence = c.optionalVarint;
const receipt = { version: c.timestamp, draw: c.varint };

const requestBody = c.union<TabletRequest>({
  read: { ...reader, keys, sequence },
  scan: { ...reader, range, limit: c.varint, reverse: c.flag, sequence },
  lock: { ...locker, key: c.bytes, strength, waitMs, epoch, isArbiter: c.mark, turnMs: c.nonZero(c.varint) },
  unlock: { transaction, keys, partial: c.optionalStruct({ epoch, keep: c.optional(strength) }) },
  validate: { transaction, at: c.timestamp, work, isSealed: c.mark },
  "one-phase-commit": { transaction, at: c.timestamp, work },
  prepare: { ...attempt, work },
  stage: { ...attempt, keys, work },
  decide: { transaction, anchor: c.bytes, decision, ifAttempt: c.optionalVarint },
  resolve: { transaction, decision, keys },
  forbid: logged.forbid,
  "clear-range": logged["clear-range"],
  inquire: { transaction, anchor: c.bytes },
  heartbeat: { transaction, anchor: c.bytes },
  watch: { watcher: c.varint, keys: watchedRanges },
  compute: { ...reader, range, limit: c.varint, program: c.bytes, sequence },
  "locked-read": {
    ...locker,
    guard: c.optionalStruct({ key: c.optionalBytes, value: c.bytes }),
    shared: c.optionalBytes,
    strength,
    needsProof: c.flag,
    epoch,
    keys,
    witness: c.optionalStruct({ key: c.optionalBytes, grant: c.u53 }),
  },
  overtake: { transaction, key: c.bytes },
  "scan-ranges": {
    ...reader,
    rowsMax: c.varint,
    reverse: c.flag,
    scans: c.list(c.struct({ limit: c.varint, range })),
    sequence,
  },
  "try-locks": { ...locker, epoch, locks: c.list(c.struct({ key: c.bytes, strength })) },
  flush: logged.flush,
  discard: logged.discard,
  "seal-run": logged["seal-run"],
  "resolve-run": logged["resolve-run"],
  "prepare-run": logged["prepare-run"],
  "mark-prepared": logged["mark-prepared"],
  "find-prepared": { range },
  draw: { key: c.bytes, count: c.varint, unused: c.optional(c.struct({ ...receipt, from: c.varint })) },
});
const plainRequest = c.versioned(VERSION, requestBody);

export const tabletRequest: c.Codec<TabletRequest> = new c.Codec(
  (out, request) => {
    if (isRead(request) && request.wait !== undefined) wait.write(out.u8(WAIT), request.wait);
    if (isLocking(request) && request.terms !== undefined) terms.write(out.u8(TERMS), request.terms);
    plainRequest.write(out, request);
  },
  (input) => {
    const first = input.u8();
    if (first === VERSION) return requestBody.read(input);
    if (first !== WAIT && first !== TERMS) throw new BytesError("the message has another version");
    const prefix = first === WAIT ? { wait: wait.read(input) } : { terms: terms.read(input) };
    const request = plainRequest.read(input);
    if (!(first === WAIT ? isRead : isLocking)(request)) throw new BytesError("a prefix of another kind of request");
    return Object.assign(request, prefix);
  },
);

/** The length of the value comes before the timestamp, and is zero if there is no version. */
const optionalVersion = new c.Codec<VersionedValue | undefined>(
  (out, found) =>
    found === undefined
      ? out.varint(0)
      : out
          .varint(found.value.length + 1)
          .u53(found.timestamp)
          .raw(found.value),
  (input) => {
    const length = c.optionalVarint.read(input);
    return length === undefined ? undefined : { timestamp: c.timestamp.read(input), value: input.raw(length) };
  },
);
/** Written by hand, as `rows` is. */
const versionRows = new c.Codec<VersionPage["rows"]>(
  (out, all) => {
    out.varint(all.length);
    for (const [key, found] of all) out.bytes(key).u53(found.timestamp).bytes(found.value);
  },
  (input) => {
    const all: [Uint8Array, VersionedValue][] = [];
    for (let left = c.readCount(input); left > 0; left--)
      all.push([input.bytes(), { timestamp: timestamp(input.u53()), value: input.bytes() }]);
    return all;
  },
);
const page: c.Fields<VersionPage> = { rows: versionRows, more: c.optionalBytes };
const locked: c.Fields<LockGrant> = { seen: c.timestamp, grant: c.u53, value: c.optionalBytes };
const grant = c.struct<LockGrant>(locked);

export const tabletResponse: c.Codec<TabletResponse> = c.versioned(
  VERSION,
  c.union<TabletResponse>({
    values: { values: c.list(optionalVersion) },
    rows: page,
    locked,
    "lock-rejected": { why: c.oneOf(["timeout", "exists"]), holders: transactions },
    yes: {},
    "write-too-old": results["write-too-old"],
    no: results.no,
    decided: { decision },
    prepared: {},
    forbidden: {},
    state: { state: recordState, heartbeatAgeMs: c.varint.map(Math.floor, Number) },
    done: {},
    "wrong-tablet": results["wrong-tablet"],
    unavailable: { why: c.text },
    unknown: {},
    changed: { keys },
    computed: { rows, more: c.optionalBytes },
    "locked-values": { isProved: c.flag, shared: c.optional(grant), rows: c.list(c.optional(grant)) },
    pages: { pages: c.list(c.struct(page)) },
    grants: { grants: c.list(grant) },
    flushed: results.flushed,
    exists: results.exists,
    "prepared-runs": { runs: c.list(c.struct({ transaction, anchor: c.bytes, key: c.bytes })) },
    tickets: { first: c.optionalVarint, value: c.optionalBytes, receipt: c.struct(receipt) },
    undecided: { at: c.list(c.timestamp) },
  }),
);

export const deadlockMessage: c.Codec<DeadlockMessage> = c.versioned(
  VERSION,
  c.union<DeadlockMessage>({
    blocked: { transaction, key: c.bytes, isQueued: c.mark, holders: transactions },
    probe: {
      round: c.varint,
      path: transactions,
      holder: transaction,
      key: c.bytes,
      strength,
      queued: c.optionalStruct({ key: c.optionalBytes, transaction }),
    },
    victim: { transaction, cycle: transactions },
  }),
);
