/** Bugs of reads in one round trip, of leases, and of follower reads. */
import type { Mutant } from "./mutant.ts";

export const readMutants: readonly Mutant[] = [
  {
    name: "any-follower-confirms",
    engine: "unit",
    invariant: "tablet-server/follower-confirms",
    test: "src/txn/tablet/tablet-server.test.ts",
    edits: [
      {
        file: "src/consensus/raft/linearizable-reads.ts",
        find: "peerTerm === term && hasQuorum(voters, (voter) => voter === id || voter === peer);",
        replace: "peerTerm === term && voters !== undefined && id !== peer;",
      },
    ],
    why: "a deposed leader of five nodes serves the one follower that is cut off with it",
  },
  {
    name: "proof-covers-later-timestamps",
    engine: "unit",
    invariant: "tablet-server/proved-timestamp",
    test: "src/txn/tablet/tablet-server.test.ts",
    edits: [{ file: "src/txn/tablet/tablet-server.ts", find: "at <= this.#proved.at && ", replace: "at > 0 && " }],
    why: "after one proof, a deposed leader serves all reads of its term",
  },
  {
    name: "proof-covers-validations",
    engine: "unit",
    invariant: "tablet-server/proved-timestamp",
    test: "src/txn/tablet/tablet-server.test.ts",
    edits: [
      {
        file: "src/txn/tablet/tablet-server.ts",
        find: "isRead(request) && request.sequence === undefined ?",
        replace: '"at" in request && !("sequence" in request) ?',
      },
    ],
    why: "a deposed leader confirms a lock, because the validation has an old timestamp",
  },
  {
    name: "fresh-read-without-second-check",
    engine: "unit",
    invariant: "fresh-read/still-following",
    test: "src/node/tablets/fresh-read-client.test.ts",
    edits: [
      {
        file: "src/node/tablets/fresh-read-client.ts",
        find: "return isFollowing ? response : undefined;",
        replace: "return response;",
      },
    ],
    why: "a statement sees half of a transaction that committed at a tablet's new leader",
  },
  {
    name: "timestamp-without-proof",
    engine: "unit",
    invariant: "fresh-read/timestamp-first",
    test: "src/node/tablets/fresh-read-server.test.ts",
    edits: [
      {
        file: "src/node/tablets/fresh-read-server.ts",
        find: "if (oracleClaim.isProved !== true) return done(undefined);",
        replace: "",
      },
    ],
    why: "a deposed oracle issues a snapshot below an acknowledged commit",
  },
  {
    name: "fresh-read-without-proof",
    engine: "unit",
    invariant: "fresh-read/timestamp-first",
    test: "src/node/tablets/fresh-read-server.test.ts",
    edits: [
      {
        file: "src/node/tablets/fresh-read-server.ts",
        find: "claim?.isProved !== true || bytesLeft",
        replace: "claim === undefined || bytesLeft",
      },
    ],
    why: "a deposed leader of a tablet serves the first reads of a statement",
  },
  {
    name: "sender-term-kept-as-proof",
    engine: "unit",
    invariant: "fresh-read/still-following",
    test: "src/node/tablets/fresh-read-server.test.ts",
    edits: [
      {
        file: "src/node/tablets/fresh-read-server.ts",
        find: "isProved === true && !isBySender)",
        replace: "isProved === true && isBySender !== undefined)",
      },
    ],
    why: "the leader relies on a proof that only the follower can complete",
  },
  {
    name: "round-of-next-leader-counts",
    engine: "unit",
    invariant: "leadership-proofs/same-term",
    test: "src/node/tablets/fresh-read-server.test.ts",
    edits: [
      { file: "src/node/tablets/leadership-proofs.ts", find: "isConfirmed && leads(claim);", replace: "isConfirmed;" },
    ],
    why: "a former oracle issues a timestamp after its successor has confirmed the round",
  },
  {
    name: "lease-outlives-suspension",
    engine: "unit",
    invariant: "lease-guard/wall-clock",
    test: "src/group/requests/lease-guard.test.ts",
    edits: [
      {
        file: "src/group/requests/lease-guard.ts",
        find: "if (hasGained) this.#distrustedUntilMs = nowMs + leaseMs;",
        replace: "",
      },
    ],
    why: "a leader whose machine was suspended serves reads under an expired lease",
  },
  {
    name: "early-election-within-lease",
    engine: "unit",
    invariant: "election/lease-promise",
    test: "src/consensus/contract/election.test.ts",
    edits: [
      {
        file: "src/consensus/contract/election.ts",
        find: "Math.min(electionMs, leaseMs * (1 + DRIFT_MARGIN))",
        replace: "Math.min(electionMs, leaseMs * (1 - DRIFT_MARGIN))",
      },
    ],
    why: "a follower votes before the lease that it confirmed has ended",
  },
  {
    name: "closed-without-settling",
    engine: "unit",
    invariant: "closed-timestamp/settled",
    test: "src/node/tablets/follower-snapshots.test.ts",
    edits: [
      {
        file: "src/txn/tablet/closed-timestamp.ts",
        find: 'if (response.type !== "done") return resolve();',
        replace: 'if (response.type === "no") return resolve();',
      },
    ],
    why: "a write commits below a timestamp that a follower has already served",
  },
  {
    name: "closed-before-applied",
    engine: "unit",
    invariant: "closed-timestamp/applied",
    test: "src/node/tablets/follower-snapshots.test.ts",
    edits: [
      {
        file: "src/txn/tablet/closed-timestamp.ts",
        find: 'group.whenReadable("linearizable", applied, { timeoutMs: STEP_MS });',
        replace: "applied(group === undefined ? group : undefined);",
      },
    ],
    why: "a lagging follower serves a snapshot without its last commits",
  },
  {
    name: "closed-for-merged-keys",
    engine: "unit",
    invariant: "closed-timestamp/applied",
    test: "src/node/tablets/follower-snapshots.test.ts",
    edits: [
      {
        file: "src/txn/tablet/closed-timestamp.ts",
        find: "store.isReady && containsRange(closed.range, store.range) ?",
        replace: "store.isReady ?",
      },
    ],
    why: "a follower serves keys that another tablet had when the timestamp was closed",
  },
  {
    name: "stale-snapshot-never-expires",
    engine: "unit",
    invariant: "follower-snapshot/bounded-age",
    test: "src/node/tablets/follower-snapshots.test.ts",
    edits: [
      {
        file: "src/node/tablets/follower-snapshots.ts",
        find: "current === undefined || nowMs - current.requestedMs > maxAgeMs",
        replace: "current === undefined",
      },
    ],
    why: "a node without a quorum serves arbitrarily old data",
  },
  {
    name: "stale-read-below-own-snapshot",
    engine: "unit",
    invariant: "follower-reads/session-order",
    test: "src/sql/session/remote-rows.test.ts",
    edits: [
      {
        file: "src/sql/session/follower-reads.ts",
        find: "if (maxAgeMs > 0 && this.#hasReadFresh) this.catchUp();",
        replace: "",
      },
    ],
    why: "a session sees an older value after a newer one",
  },
  {
    name: "leaders-return-at-once",
    engine: "unit",
    invariant: "leader-placement/hysteresis",
    test: "src/node/tablets/leader-placement.test.ts",
    edits: [
      { file: "src/node/tablets/leader-placement.ts", find: " || nowMs - this.#busyMs < COOLDOWN_MS", replace: "" },
    ],
    why: "leaders move back and forth under a load near the limit",
  },
  {
    name: "remote-row-of-another-catalog",
    engine: "unit",
    invariant: "point/one-snapshot",
    test: "src/sql/session/remote-rows.test.ts",
    edits: [
      {
        file: "src/sql/session/remote-rows.ts",
        find: " || this.#header.versionIn(header) !== this.#version",
        replace: "",
      },
    ],
    why: "a point query decodes a row with the columns of an older table",
  },
  {
    name: "delegation-to-other-voters",
    engine: "unit",
    invariant: "delegation/same-voters",
    test: "test/sim/local-proofs.test.ts",
    edits: [
      {
        file: "src/node/tablets/oracle-delegations.ts",
        find: " || voters !== countVoters(group.members)",
        replace: "",
      },
    ],
    why: "a new oracle waits for a tablet that has lost its quorum, although the meta group has one",
  },
  {
    name: "oracle-ignores-delegations",
    engine: "unit",
    invariant: "oracle/delegations-first",
    test: "test/sim/local-proofs.test.ts",
    edits: [
      {
        file: "src/coordination/timestamps/timestamp-oracle.ts",
        find: "if (state.delegated.length > 0) return this.#awaitDelegations(state);",
        replace: "",
      },
    ],
    why: "a deposed oracle's node commits below timestamps that its successor has issued",
  },
  {
    name: "commit-timestamp-without-delegation",
    engine: "unit",
    invariant: "delegation/recorded-first",
    test: "test/sim/local-proofs.test.ts",
    edits: [
      {
        file: "src/node/tablets/tablet-proofs.ts",
        find: "meta.term) || meta.mayReadNow())",
        replace: "meta.term) || meta.isReadyLeader)",
      },
    ],
    why: "the next oracle does not know that its predecessor may still commit",
  },
  {
    name: "delegation-ended-by-any-replica",
    engine: "unit",
    invariant: "delegation/ended",
    test: "test/sim/local-proofs.test.ts",
    edits: [
      {
        file: "src/node/tablets/oracle-delegations.ts",
        find: "group?.isReadyLeader === true && group.term > tabletTerm",
        replace: "group !== undefined && options.meta.isReadyLeader",
      },
    ],
    why: "the next oracle begins while the tablet's leader can still commit",
  },
  {
    name: "proof-confirms-later-moments",
    engine: "unit",
    invariant: "tablet-proofs/began-after",
    test: "test/sim/local-proofs.test.ts",
    edits: [
      {
        file: "src/node/tablets/tablet-proofs.ts",
        find: "{ moment, done } of waiting)",
        replace: "{ moment, done } of waiting.splice(0))",
      },
      { file: "src/node/tablets/tablet-proofs.ts", find: "    this.#waiting = []; ", replace: "" },
    ],
    why: "a deposed leader serves a read that arrived during its last proof",
  },
  {
    name: "moment-outlives-the-oracle",
    engine: "unit",
    invariant: "tablet-proofs/same-terms",
    test: "test/sim/local-proofs.test.ts",
    edits: [
      {
        file: "src/node/tablets/tablet-proofs.ts",
        find: " || (oracleTerm !== this.#oracleTerm && this.#oracleTerm !== 0)",
        replace: "",
      },
    ],
    why: "a snapshot from a lost term is confirmed when its node leads again",
  },
];
