/**
 * Bugs of the host of a core (`src/group`): sessions, results, reads, checkpoints, snapshots, peers, the disk's word.
 */
import type { Mutant } from "./mutant.ts";

const sessions = "src/group/requests/sessions.ts";
const replica = "src/group/replica.ts";
const driver = "src/group/driver.ts";
const proposer = "src/group/requests/proposer.ts";
const checkpoints = "src/group/snapshots/checkpoints.ts";
const snapshots = "src/group/snapshots/snapshots.ts";
const peers = "src/group/peers/peers.ts";

export const groupMutants: readonly Mutant[] = [
  {
    name: "group-flushes-before-round-ends",
    engine: "unit",
    invariant: "rounds/flush-last",
    test: "test/sim/thrifty-tablets.test.ts",
    edits: [
      {
        file: "src/group/batch-rounds.ts",
        find: "member.runBatch();",
        replace: "(member.runBatch(), member.endBatch());",
      },
    ],
    why: "a commit over several tablets waits for two syncs",
  },
  {
    name: "group-ignores-shared-pace",
    engine: "unit",
    invariant: "rounds/shared-pace",
    test: "test/sim/thrifty-tablets.test.ts",
    edits: [{ file: "src/group/batch-rounds.ts", find: "this.#pacer ??= member;", replace: "void member;" }],
    why: "tablets take turns at the disk instead of sharing its syncs",
  },
  {
    name: "sessions-not-in-the-snapshot",
    engine: "host",
    invariant: "group/sessions-with-state",
    edits: [
      { file: replica, find: "this.sessions.restore(input.bytes(), this.machine.results);", replace: "input.bytes();" },
    ],
    why: "a replica that started from a checkpoint does not know which commands were executed",
  },
  {
    name: "session-use-not-in-the-snapshot",
    engine: "unit",
    invariant: "group-session/ended-by-log",
    test: "src/group/requests/sessions.test.ts",
    edits: [
      {
        file: sessions,
        find: "const usedAt = logIndex(input.varint());",
        replace: "const usedAt = logIndex(0 * input.varint());",
      },
    ],
    why: "a replica that started from a checkpoint evicts another session than the others",
  },
  {
    name: "repeated-command-executed-again",
    engine: "host",
    invariant: "group-session/at-most-once",
    edits: [
      {
        file: sessions,
        find: 'if (sequence <= session.last) return "repeated";',
        replace: 'if (sequence < session.last) return "repeated";\n    if (sequence === session.last) return "next";',
      },
    ],
    why: "a command that was sent again is executed again",
  },
  {
    name: "gap-executed",
    engine: "host",
    invariant: "group-session/at-most-once",
    edits: [
      {
        file: sessions,
        find: 'return sequence === session.last + 1 ? "next" : "gap";',
        replace: 'session.last = sequence - 1;\n    return "next";',
      },
    ],
    why: "commands that come before those that were lost on the way are executed, and the lost ones never",
  },
  {
    name: "evicted-session-begins-again",
    engine: "unit",
    invariant: "group-session/ended-by-log",
    test: "src/group/requests/proposer.test.ts",
    edits: [
      {
        file: proposer,
        find: 'this.#abandonSent("session-expired");\n    this.#session = { type: "none" };',
        replace: 'this.resend();\n    this.#base = 1;\n    this.#sentBelow = 1;\n    this.#session = { type: "none" };',
      },
    ],
    why: "commands of a session that ended, which may have been executed before, are sent again under a new one",
  },
  {
    name: "rejected-after-a-resend",
    engine: "host",
    invariant: "proposer/sent-means-unknown",
    edits: [
      {
        file: proposer,
        find: "if (position >= this.#head + this.#everSent()) {",
        replace: "if (position >= this.#head + this.#sent) {",
      },
    ],
    why: "a command that left once and waits to be sent again is reported as rejected, and is executed",
  },
  {
    name: "answers-of-a-snapshot-passed-over",
    engine: "host",
    invariant: "group-session/results-retained",
    edits: [
      {
        file: proposer,
        find: "while (this.#base <= executedUpTo && this.pendingCommands > 0) {",
        replace: "while (this.#base <= executedUpTo && this.pendingCommands < 0) {",
      },
    ],
    why: "results that came with a snapshot are not reported, and the queue is blocked permanently",
  },
  {
    name: "answered-with-another-result",
    engine: "host",
    invariant: "group-session/results-retained",
    edits: [
      {
        file: sessions,
        find: "return { value: session.results[sequence - session.resultsFrom] as Result };",
        replace: "return { value: session.results[0] as Result };",
      },
    ],
    why: "after a snapshot a command is served with the result of an earlier one",
  },
  {
    name: "durable-told-before-the-sync",
    engine: "host",
    invariant: "group/effects-in-order",
    edits: [
      {
        file: driver,
        find: "wal.whenDurable(this.#flushed, peers.isAlone);",
        replace:
          "wal.whenDurable(() => undefined, peers.isAlone);\n    queueMicrotask(() => this.#flushed(undefined));",
      },
    ],
    why: "the core is informed that its records are durable while they are being written",
  },
  {
    name: "durable-told-for-later-records",
    engine: "host",
    invariant: "group/effects-in-order",
    edits: [
      {
        file: driver,
        find: 'this.step({ type: "durable", ticket });',
        replace: 'this.step({ type: "durable", ticket: this.#lastTicket });',
      },
    ],
    why: "a sync counts for records that were appended while it ran",
  },
  {
    name: "failed-sync-counts-as-done",
    engine: "host",
    invariant: "group/disk-failure-stops",
    edits: [
      {
        file: driver,
        find: "if (error !== undefined) return this.failed(error);",
        replace: "void error;",
      },
      {
        file: "src/group/disk-watchdog.ts",
        find: "wal.flush().catch((error: unknown) => this.#driver.failed(error));",
        replace: "",
      },
    ],
    why: "after a failed fsync the node continues as if it had succeeded",
  },
  {
    name: "log-trimmed-before-the-checkpoint",
    engine: "unit",
    invariant: "checkpoint/only-applied",
    test: "src/group/snapshots/checkpoints.test.ts",
    edits: [
      {
        file: checkpoints,
        find: "await this.#durable.checkpoint(this.#port.encodeMeta(start, this.#retainedStart()));\n    this.#last = start.index;",
        replace:
          "const meta = this.#port.encodeMeta(start, undefined);\n    this.#trim(start.index);\n    await this.#durable.checkpoint(meta);\n    this.#last = start.index;",
      },
    ],
    why: "entries are dropped while the checkpoint that replaces them is still being written",
  },
  {
    name: "retained-log-lost-at-restart",
    engine: "unit",
    invariant: "checkpoint/retained-across-restarts",
    test: "test/sim/split-restarts.test.ts",
    edits: [{ file: checkpoints, find: "if (!this.isRetaining) return undefined;", replace: "return undefined;" }],
    why: "after a restart during a split both followers get a snapshot without the new tablet's keys",
  },
  {
    name: "chosen-slots-forgotten-before-a-split",
    engine: "unit",
    invariant: "checkpoint/retained-across-restarts",
    test: "test/sim/split-restarts.test.ts",
    edits: [
      {
        file: "src/group/recovery.ts",
        find: "recordsChosen: options.retainsLog !== undefined,",
        replace: "recordsChosen: false,",
      },
    ],
    why: "followers that restart need slots from before the split, which the leader's WAL has dropped",
  },
  {
    name: "checkpoint-not-synced",
    engine: "host",
    invariant: "checkpoint/only-applied",
    edits: [
      {
        file: "src/group/snapshots/checkpoint-file.ts",
        find: "await writer.end();\n        await file.sync();",
        replace: "await writer.end();",
      },
    ],
    why: "the name of the new checkpoint is durable before its bytes are",
  },
  {
    name: "checkpoint-name-not-synced",
    engine: "host",
    invariant: "checkpoint/only-applied",
    edits: [
      {
        file: "src/group/snapshots/checkpoint-file.ts",
        find: "await disk.syncDirectory(this.#directory);\n    } finally {",
        replace: "} finally {",
      },
    ],
    why: "a crash brings the old checkpoint back, and the log begins behind the new one",
  },
  {
    name: "checkpoint-written-in-place",
    engine: "unit",
    invariant: "checkpoint/only-applied",
    test: "src/group/snapshots/checkpoint-file.test.ts",
    edits: [
      {
        file: "src/group/snapshots/checkpoint-file.ts",
        find: "const tempPath = `${this.#directory}/checkpoint.new`;",
        replace: "const tempPath = `${this.#directory}/checkpoint`;",
      },
    ],
    why: "a crash while a checkpoint is written destroys the one before it",
  },
  {
    name: "snapshot-not-durable-before-the-log-goes",
    engine: "host",
    invariant: "checkpoint/only-applied",
    edits: [
      {
        file: snapshots,
        find: "await checkpoints.writeWithRetry(snapshot.meta, onDelay); // before the WAL drops the log that it replaces",
        replace: "",
      },
    ],
    why: "the log begins behind a state that only memory holds",
  },
  {
    name: "snapshot-chunks-in-any-order",
    engine: "unit",
    invariant: "transfer/verify-then-install",
    test: "src/group/snapshots/snapshot-transfer.test.ts",
    edits: [
      {
        file: "src/group/snapshots/snapshot-transfer.ts",
        find: "if (chunk.offset !== incoming.offset || this.#ports.kernels.crc32(chunk.bytes) !== chunk.crc) {",
        replace: "if (this.#ports.kernels.crc32(chunk.bytes) !== chunk.crc) {",
      },
    ],
    why: "chunks that are repeated or lost make another state",
  },
  {
    name: "snapshot-installed-unfinished",
    engine: "host",
    invariant: "transfer/verify-then-install",
    edits: [
      {
        file: "src/group/snapshots/snapshot-transfer.ts",
        find: "if (!chunk.last) {\n      this.#progress",
        replace: "if (!chunk.last && incoming.offset < 300) {\n      this.#progress",
      },
    ],
    why: "a snapshot is installed before its last chunk has come",
  },
  {
    name: "interrupted-installation-not-repeated",
    engine: "unit",
    invariant: "transfer/install-repeatable",
    test: "test/sim/interrupted-snapshots.test.ts",
    edits: [{ file: "src/node/node.ts", find: "restoresInPlace: true", replace: "restoresInPlace: false" }],
    why: "a crash during an installation costs the node its state and its vote",
  },
  {
    name: "incoming-snapshot-name-not-synced",
    engine: "unit",
    invariant: "transfer/install-repeatable",
    test: "test/sim/interrupted-snapshots.test.ts",
    edits: [
      {
        file: "src/group/snapshots/snapshot-transfer.ts",
        find: "await disk.syncDirectory(this.#options.directory);",
        replace: "",
      },
    ],
    why: "a power failure during an installation loses both the old state and the snapshot",
  },
  {
    name: "overtaken-snapshot-installed",
    engine: "unit",
    invariant: "transfer/newer-from-leader",
    test: "src/group/snapshots/snapshots.test.ts",
    edits: [
      {
        file: snapshots,
        find: "if (closed || start.index <= core.commit) return false;",
        replace: "if (closed || start.index < 0) return false;",
      },
      {
        file: snapshots,
        find: "if (snapshot.start.index <= core.commit) {",
        replace: "if (snapshot.start.index < 0) {",
      },
    ],
    why: "the state goes back to a snapshot that entries have overtaken",
  },
  {
    name: "applied-during-an-installation",
    engine: "host",
    invariant: "transfer/verify-then-install",
    edits: [{ file: "src/group/applier.ts", find: "this.#isComplete = false;", replace: "void this.#isComplete;" }],
    why: "entries are applied to a state that is being replaced",
  },
  {
    name: "read-before-applied",
    engine: "host",
    invariant: "read-gate/fresh-context",
    edits: [
      {
        file: "src/group/requests/read-gate.ts",
        find: "} else if (index <= applied) {",
        replace: "} else if (index >= 0 * applied) {",
      },
    ],
    why: "a read is served from a replica that has not applied up to the read index",
  },
  {
    name: "read-joins-a-request-under-way",
    engine: "host",
    invariant: "read-gate/fresh-context",
    edits: [
      {
        file: "src/group/requests/read-gate.ts",
        find: "add(reader: Reader): void {\n    this.#waiting.push(reader);",
        replace:
          "add(reader: Reader): void {\n    const [context, round] = [...this.#rounds].at(-1) ?? [];\n    if (context !== undefined && round !== undefined) {\n      this.#rounds.set(context, { ...round, readers: [...round.readers, reader] });\n      return;\n    }\n    this.#waiting.push(reader);",
      },
    ],
    why: "a read uses a read index that was requested before it arrived",
  },
  {
    name: "lease-read-before-applied",
    engine: "host",
    invariant: "raft/read-index",
    edits: [
      {
        file: "src/group/requests/reads.ts",
        find: "return this.#state.applied >= this.#driver.core.commit && this.#state.isComplete;",
        replace: "return this.#state.isComplete;",
      },
    ],
    why: "under a lease the state is shown before what is committed is applied",
  },
  {
    name: "read-granted-by-non-leader",
    engine: "host",
    invariant: "raft/read-index",
    edits: [
      {
        file: "src/group/requests/reads.ts",
        find: 'if (this.#driver.isLeader) this.#requestFromCore(from, context);\n    else this.#driver.send(from, { type: "read-grant", context, index: logIndex(0) });',
        replace:
          'if (this.#driver.isLeader) this.#requestFromCore(from, context);\n    else this.#driver.send(from, { type: "read-grant", context, index: this.#state.applied });',
      },
    ],
    why: "a former leader grants reads of its stale state",
  },
  {
    name: "stranger-not-marked",
    engine: "unit",
    invariant: "peers/one-directory-per-id",
    test: "src/group/peers/peers.test.ts",
    edits: [
      {
        file: peers,
        find: "return expected !== incarnation && (expected !== 0 || isReplacement(incarnation));",
        replace: "return expected < 0 && isReplacement(incarnation);",
      },
    ],
    why: "votes and acknowledgements of a new data directory under an old id count",
  },
  {
    name: "wiped-member-stays-a-voter",
    engine: "unit",
    invariant: "members/return-as-learner",
    test: "src/group/members/membership.test.ts",
    edits: [
      {
        file: "src/group/members/membership.ts",
        find: 'changed = true;\n      return { ...m, incarnation: actual, role: "learner", promote: true }; // members/return-as-learner',
        replace: "changed = true;\n      return { ...m, incarnation: actual };",
      },
    ],
    why: "a member that lost everything votes before it has caught up",
  },
  {
    name: "wiped-disk-promises",
    engine: "host",
    invariant: "paxos/blank-acceptor",
    edits: [
      {
        file: "src/consensus/paxos/paxos.ts",
        find: `if (isForeign) return this.#ignore(from, message.type, "another data directory under a member's id");`,
        replace: "",
      },
      {
        file: "src/consensus/paxos/responder.ts",
        find: 'if (replica.isBlank && !message.isBlank) return this.#ignore(from, "prepare", "this may be a wiped disk");',
        replace: "",
      },
      {
        file: "src/consensus/paxos/replica.ts", // else it is silent once it has learned that the id is another folder's
        find: "return this.isDamaged || this.isForeign || this.isMisconfigured;",
        replace: "return this.isDamaged || this.isMisconfigured;",
      },
    ],
    why: "an acceptor whose disk was wiped promises as if it had accepted nothing, and its promise counts",
  },
  {
    name: "commands-before-the-voters-are-bound",
    engine: "host",
    invariant: "members/bind-before-commands",
    edits: [
      {
        file: "src/group/group.ts",
        find: "mayPropose: () => !this.#members.isUnbound &&",
        replace: "mayPropose: () => this.#members.list.length >= 0 &&",
      },
      {
        file: "src/group/members/membership.ts", // else they are bound a moment later
        find: "if (originals.length < majority(voters.length)) return false;",
        replace: "if (originals.length <= voters.length) return false;",
      },
    ],
    why: "a member acknowledges, is wiped, and counts as if it were the same",
  },
  {
    name: "older-life-still-heard",
    engine: "unit",
    invariant: "peers/newest-process-only",
    test: "src/group/peers/peers.test.ts",
    edits: [
      {
        file: peers,
        find: "if (peer.bootId === bootId) return;",
        replace: "if (peer.bootId !== bootId || bootId > 0) return;",
      },
    ],
    why: "a peer that restarts with a shorter log is assumed to have its old entries, and never receives them",
  },
  {
    name: "lost-record-not-reported",
    engine: "host",
    invariant: "raft/damaged-no-vote",
    edits: [
      {
        file: "src/group/recovery.ts",
        find: "return hole ? logIndex(newest + unknown) : undefined;",
        replace: "return hole && newest < 0 ? logIndex(newest + unknown) : undefined;",
      },
      {
        file: "src/consensus/raft/recovery.ts",
        find: "assert(\n        damagedUpTo !== undefined || log.lastIndex === start.index,",
        replace: "assert(damagedUpTo === undefined || log.lastIndex >= 0,",
      },
      {
        file: "src/consensus/paxos/replica.ts",
        find: "assert(this.log.chosen >= chosen || damagedUpTo !== undefined,",
        replace: "assert(this.log.chosen >= 0 || recovered.damagedUpTo === undefined,",
      },
    ],
    why: "a log that lost what it had acknowledged is mistaken for a complete one, and votes",
  },
];
