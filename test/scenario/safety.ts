/**
 * Checks the safety of a cluster of Raft cores from outside, and fails the run at the first step that breaks an
 * invariant. It compares what cores report with what their disks hold.
 *
 * safety/election. A term has at most one leader. A node that led a term does not lead it again after
 *     a restart.
 * safety/log-matching. Logs that have an entry of the same index and term are equal up to it. Chains and
 *     checksums fit.
 * safety/state-machine. Once an entry is committed on one node, no node commits another one at
 *     its index, and no node that has it cuts it off. All nodes apply the same entries, in order and without gaps.
 * safety/leader-completeness. The leader of a term has all entries that were committed in earlier
 *     terms.
 * safety/durable-vote. A node never votes for two candidates in one term, also if it crashes in between.
 * safety/monotonic. Terms never fall, also over restarts. While a process runs, its commit index
 *     never falls. A restart keeps what a checkpoint covers.
 * safety/durable-before-ack. An index is committed only when a quorum has it on disk. A
 *     leader has the synced votes of a quorum. A message claims only what the sender's disk holds. Only durable entries
 *     are applied.
 * safety/fresh-reads. A granted read, or a lease that holds, covers all that was committed anywhere when
 *     it was requested.
 * safety/honest-outcomes. A rejected proposal is never committed; an accepted one is committed at its
 *     index and term, or never. Tickets rise by one. Each read is served at most once.
 * safety/own-term-only. Own term only (if the adapter says so). A leader counts copies only of entries of its own term.
 *     Earlier entries are committed together with them (figure 8 of the paper).
 *
 * Source  Ongaro & Ousterhout 2014, figure 3 (the first four) and section 5.6; Ongaro 2014, sections 3.8 (durability)
 *         and 6.4 (safety/fresh-reads).
 */
import { assert } from "../../src/base/assert.ts";
import type { NodeId } from "../../src/base/ids.ts";
import { type Configuration, incomingVoters } from "../../src/consensus/contract/configuration.ts";
import type { CoreStatus, LogStart, StepOutcome } from "../../src/consensus/contract/core.ts";
import { chainHash, isSticky, type LogRecord, RecordKind } from "../../src/consensus/contract/record.ts";
import { hasQuorum } from "../../src/consensus/quorum/quorum.ts";
import { type LogEntry, type ReadDisk, RecordedLog, readDisk } from "./recorded-log.ts";

/** What a message claims about its sender's disk, independent of the protocol's format. */
export type Claim =
  | { readonly type: "holds"; readonly term: number; readonly index: number; readonly leader: NodeId }
  | { readonly type: "voted"; readonly term: number; readonly candidate: NodeId }
  | { readonly type: "term"; readonly term: number };

export interface StartState {
  readonly start: LogStart;
  readonly readable: readonly LogRecord[];
  readonly damagedUpTo: number;
  /** Number of the data directory. */
  readonly incarnation: number;
}

/** Gets every event of a cluster, and throws at a broken invariant: `RaftSafetyChecker`, `PaxosSafetyChecker`. */
export interface SafetyChecker {
  readonly committed: number;
  committedChain(index: number): number | undefined;
  durableLast(id: NodeId): number;
  readDisk(disk: readonly LogRecord[], start: LogStart): ReadDisk;
  started(id: NodeId, state: StartState, status: CoreStatus): void;
  crashed(id: NodeId, survived: readonly LogRecord[]): void;
  wiped(id: NodeId): void;
  writeStarted(id: NodeId, ticket: number, records: readonly LogRecord[]): void;
  synced(id: NodeId, ticket: number): void;
  installing(id: NodeId, start: LogStart): void;
  appliedFrom(id: NodeId, index: number): void;
  sent(id: NodeId, to: NodeId, frame: Uint8Array): void;
  proposed(id: NodeId, body: string, outcome: StepOutcome): void;
  /** A change of members was accepted. Its first member's address contains `mark`. Only for checkers that use marks. */
  changeAccepted?(mark: string, base: Configuration): void;
  readRequested(id: NodeId, context: number): void;
  readAnswered(id: NodeId, context: number, index: number | undefined): void;
  openReads(id: NodeId): readonly number[];
  leaseHeld(id: NodeId, commit: number): void;
  committing(id: NodeId, records: readonly LogRecord[], body: (record: LogRecord) => string): void;
  applied(id: NodeId, record: LogRecord): void;
  stepped(id: NodeId, before: CoreStatus, after: CoreStatus): void;
}

/** What the safety checker and the traces know about a protocol: its messages and vote records. */
export interface ProtocolAdapter {
  /** Creates the checker of this protocol. Absent: `RaftSafetyChecker`, which expects logs without gaps. */
  readonly createChecker?: (crc32: (bytes: Uint8Array) => number) => SafetyChecker;
  /** What must be durable on the sender's disk when the message leaves. */
  claims(frame: Uint8Array, link: { readonly from: NodeId; readonly to: NodeId }): readonly Claim[];
  /** The candidate in a vote record. undefined: it records only a term. `unreadable`: the vote itself was lost. */
  votedFor(record: LogRecord): NodeId | "unreadable" | undefined;
  /** Whether safety/own-term-only holds for this protocol. */
  readonly ownTermOnly: boolean;
  /** The text of a term in traces. Absent: the number. */
  term?(term: number): string;
  /** One line for a trace. */
  describe(frame: Uint8Array): string;
}

interface WatchedNode {
  startCount: number;
  alive: boolean;
  /** The log with all records that the core returned, and with only the synced ones. */
  memory: RecordedLog;
  durable: RecordedLog;
  readonly open: { readonly ticket: number; readonly records: readonly LogRecord[] }[];
  nextTicket: number;
  term: number;
  durableTerm: number;
  commit: number;
  applied: number;
  /** Votes by term: those that the running process gave, and all that were ever synced. */
  votes: Map<number, NodeId>;
  readonly durableVotes: Map<number, NodeId>;
  readonly everDurable: Map<number, Set<number>>;
  /** The disk had everything up to this index as part of a checkpoint. */
  installed: number;
  /**
   * The same for data directories that were lost. Their acknowledgements may still be counted, because they were true.
   * Runs lose fewer directories than a quorum has, and safety/leader-completeness checks that the entries survive.
   */
  readonly lost: { readonly durable: Map<number, Set<number>>; installed: number };
  reads: Map<number, number>;
  damagedUpTo: number;
}

export class RaftSafetyChecker implements SafetyChecker {
  readonly #nodes = new Map<NodeId, WatchedNode>();
  readonly #adapter: ProtocolAdapter | undefined;
  readonly #leaders = new Map<number, { readonly id: NodeId; readonly startCount: number }>();
  #newestLeader: { readonly id: NodeId; readonly startCount: number; readonly term: number } | undefined;
  /** The chain at each index and term, over all records that were ever written. */
  readonly #chains = new Map<string, number>();
  /** The committed log: index 1 is at position 0. */
  readonly #committed: LogEntry[] = [];
  readonly #refused = new Set<string>();
  readonly #accepted = new Map<string, { readonly index: number; readonly term: number }>();
  readonly #crc32: (bytes: Uint8Array) => number;

  constructor(options: {
    readonly adapter: ProtocolAdapter | undefined;
    readonly crc32: (bytes: Uint8Array) => number;
  }) {
    this.#adapter = options.adapter;
    this.#crc32 = options.crc32;
  }

  /** The highest index that is committed on any node. */
  get committed(): number {
    return this.#committed.length;
  }

  /** The chain of the committed log at `index`. */
  committedChain(index: number): number | undefined {
    return index === 0 ? 0 : this.#committed[index - 1]?.chain;
  }

  readDisk(disk: readonly LogRecord[], start: LogStart): ReadDisk {
    return readDisk(disk, start);
  }

  /** The last index that is synced on a node. */
  durableLast(id: NodeId): number {
    return this.#node(id).durable.last;
  }

  /**
   * A node started from the checkpoint `start` and the `readable` entries after it. If `damagedUpTo` is above 0, it had
   * entries up to that index and cannot read them any more.
   */
  started(
    id: NodeId,
    state: { readonly start: LogStart; readonly readable: readonly LogRecord[]; readonly damagedUpTo: number },
    status: CoreStatus,
  ): void {
    const { start, readable, damagedUpTo } = state;
    let node = this.#nodes.get(id);
    if (node === undefined) {
      node = {
        startCount: 0,
        alive: true,
        memory: new RecordedLog(),
        durable: new RecordedLog(),
        open: [],
        nextTicket: -1,
        term: 0,
        durableTerm: 0,
        commit: 0,
        applied: 0,
        votes: new Map(),
        durableVotes: new Map(),
        everDurable: new Map(),
        installed: 0,
        lost: { durable: new Map(), installed: 0 },
        reads: new Map(),
        damagedUpTo: 0,
      };
      this.#nodes.set(id, node);
    }
    node.startCount++;
    node.alive = true;
    node.open.length = 0;
    node.nextTicket = -1;
    node.votes = new Map(node.durableVotes);
    node.reads = new Map();
    node.damagedUpTo = damagedUpTo;
    node.durableTerm = Math.max(node.durableTerm, start.term);
    assert(status.term >= node.durableTerm, "safety/monotonic: a restart forgot a durable term", {
      id,
      status,
      is: node.durableTerm,
    });
    node.term = status.term;
    assert(status.commit >= start.index, "safety/monotonic: a restart forgot a checkpoint", {
      id,
      commit: status.commit,
      start,
    });
    node.commit = status.commit;
    assert(status.role !== "leader", "safety/election: a node leads right after its start", { id });
    // The checkpoint may be synced before the record that moves the start of the log.
    if (start.index > node.durable.start.index) node.durable.startAfter(start);
    const read = RecordedLog.from(start, readable);
    const lost = node.durable.last - read.last;
    assert(lost <= 0 || damagedUpTo > 0, "safety/durable-before-ack: a disk lost synced entries", {
      id,
      held: node.durable.last,
      read: read.last,
    });
    node.durable = read;
    node.memory = RecordedLog.from(start, readable);
    assert(status.last === read.last, "safety/durable-before-ack: after a restart the log differs from the disk", {
      id,
      last: status.last,
      disk: read.last,
    });
  }

  /** The process was killed. The records in `survived` were not reported as synced, but are on the disk. */
  crashed(id: NodeId, survived: readonly LogRecord[]): void {
    const node = this.#node(id);
    node.alive = false;
    this.#synced(id, node, survived);
    node.open.length = 0;
  }

  /**
   * The disk was lost. The node continues with a new data directory, which is not bound by the votes of the old one.
   */
  wiped(id: NodeId): void {
    const node = this.#node(id);
    node.durable = new RecordedLog();
    node.durableTerm = 0;
    node.durableVotes.clear();
    const { lost } = node;
    for (const [index, chains] of node.everDurable) {
      lost.durable.set(index, new Set([...(lost.durable.get(index) ?? []), ...chains]));
    }
    lost.installed = Math.max(lost.installed, node.installed);
    node.everDurable.clear();
    node.installed = 0;
  }

  /** The core returned `records`, to be written. */
  writeStarted(id: NodeId, ticket: number, records: readonly LogRecord[]): void {
    const node = this.#node(id);
    assert(node.nextTicket === -1 || ticket === node.nextTicket, "safety/honest-outcomes: tickets rise by one", {
      id,
      ticket,
    });
    node.nextTicket = ticket + 1;
    node.open.push({ ticket, records });
    const heldBefore = Math.min(this.committed, node.memory.last);
    const matchedBefore = this.#holdsCommitted(node.memory, heldBefore);
    for (const record of records) {
      if (record.kind === RecordKind.vote) this.#checkVote(id, node, record);
      else if (record.kind === RecordKind.start) this.#moveStart(id, node, record);
      else if (!isSticky(record.kind)) this.#checkEntry(id, node, record);
    }
    if (matchedBefore && heldBefore > node.memory.start.index && node.damagedUpTo < heldBefore) {
      assert(
        node.memory.last >= heldBefore && this.#holdsCommitted(node.memory, heldBefore),
        "safety/state-machine: a committed entry was cut off",
        {
          id,
          heldBefore,
          last: node.memory.last,
        },
      );
    }
  }

  /** The write with this ticket is durable. */
  synced(id: NodeId, ticket: number): void {
    const node = this.#node(id);
    while (node.open[0] !== undefined && node.open[0].ticket <= ticket) {
      const done = node.open.shift();
      if (done !== undefined) this.#synced(id, node, done.records);
    }
  }

  /** The state of a node was replaced by a durable snapshot that ends at `start`. */
  installing(id: NodeId, start: LogStart): void {
    const node = this.#node(id);
    assert(
      this.committedChain(start.index) === start.chain,
      "safety/state-machine: a snapshot has uncommitted entries",
      { id, start },
    );
    assert(start.index > node.applied, "a snapshot is newer than the applied state", {
      id,
      start,
      applied: node.applied,
    });
    node.applied = start.index;
    node.installed = Math.max(node.installed, start.index);
  }

  /** After a start, the state machine continues from its checkpoint. */
  appliedFrom(id: NodeId, index: number): void {
    this.#node(id).applied = index;
  }

  sent(id: NodeId, to: NodeId, frame: Uint8Array): void {
    if (this.#adapter === undefined) return;
    const node = this.#node(id);
    for (const claim of this.#adapter.claims(frame, { from: id, to })) {
      switch (claim.type) {
        case "holds": {
          // The follower claims to have the leader's log up to this index. Equal terms do not show that, equal chains
          // do.
          const leader = this.#leaders.get(claim.term);
          assert(leader?.id === claim.leader, "safety/durable-before-ack: acknowledged to a node that does not lead", {
            id,
            claim,
          });
          const theirs = this.#nodes.get(claim.leader)?.memory.at(claim.index);
          const held = node.everDurable.get(claim.index);
          const covered = claim.index <= Math.max(node.durable.start.index, node.installed);
          assert(covered || held !== undefined, "safety/durable-before-ack: acknowledged before durable", {
            id,
            claim,
            last: node.durable.last,
          });
          if (theirs !== undefined && held !== undefined && !covered && this.#isStillLeader(leader, claim.term)) {
            assert(
              held.has(theirs.chain),
              "safety/durable-before-ack: acknowledged an entry that differs from the leader's",
              { id, claim },
            );
          }
          break;
        }
        case "voted":
          assert(
            node.durableVotes.get(claim.term) === claim.candidate,
            "safety/durable-before-ack: a vote left before it was durable",
            {
              id,
              claim,
            },
          );
          break;
        case "term":
          assert(node.durableTerm >= claim.term, "safety/durable-before-ack: a term was shown before it was durable", {
            id,
            claim,
            durable: node.durableTerm,
          });
          break;
      }
    }
  }

  proposed(id: NodeId, body: string, outcome: StepOutcome): void {
    assert(!this.#refused.has(body) && !this.#accepted.has(body), "the run proposes each body once", { body });
    if (outcome.type === "rejected") {
      this.#refused.add(body);
      return;
    }
    this.#accepted.set(body, { index: outcome.index, term: outcome.term });
    const here = this.#node(id).memory.at(outcome.index);
    assert(here?.term === outcome.term, "safety/honest-outcomes: an accepted proposal is not in the log at its index", {
      id,
      outcome,
    });
  }

  readRequested(id: NodeId, context: number): void {
    this.#node(id).reads.set(context, this.committed);
  }

  readAnswered(id: NodeId, context: number, index: number | undefined): void {
    const node = this.#node(id);
    const lowest = node.reads.get(context);
    assert(lowest !== undefined, "safety/honest-outcomes: a read was answered that was not open", { id, context });
    node.reads.delete(context);
    if (index === undefined) return;
    assert(index >= lowest, "safety/fresh-reads: a stale read was granted", { id, context, index, lowest });
  }

  /** Reads that the running process has not yet responded. */
  openReads(id: NodeId): readonly number[] {
    return [...this.#node(id).reads.keys()];
  }

  leaseHeld(id: NodeId, commit: number): void {
    assert(commit >= this.committed, "safety/fresh-reads: a lease holds while the state is stale", {
      id,
      commit,
      committed: this.committed,
    });
  }

  /** The core returned committed entries. `body` gives the text of a command. */
  committing(id: NodeId, records: readonly LogRecord[], body: (record: LogRecord) => string): void {
    const node = this.#node(id);
    assert(node.alive, "only a running node commits", { id });
    for (const record of records) {
      this.#recordCommitted(id, record.index, record);
      if (record.kind !== RecordKind.command) continue;
      const text = body(record);
      assert(!this.#refused.has(text), "safety/honest-outcomes: a rejected proposal was committed", {
        id,
        index: record.index,
      });
      const place = this.#accepted.get(text);
      assert(
        place?.index === record.index && place.term === record.term,
        "safety/honest-outcomes: committed at another place",
        {
          id,
          place,
          index: record.index,
          term: record.term,
        },
      );
    }
  }

  /** The state machine of a node applied an entry. */
  applied(id: NodeId, record: LogRecord): void {
    const node = this.#node(id);
    assert(record.index === node.applied + 1, "safety/state-machine: applied out of order", {
      id,
      index: record.index,
      after: node.applied,
    });
    node.applied = record.index;
    const onDisk = node.everDurable.get(record.index)?.has(record.chain) === true || node.installed >= record.index;
    assert(onDisk, "safety/durable-before-ack: applied before durable", { id, index: record.index });
    assert(this.#crc32(record.body) === record.bodyCrc, "safety/log-matching: a body was changed", {
      id,
      index: record.index,
    });
  }

  /** Called after every step with the core's status before and after it. */
  stepped(id: NodeId, before: CoreStatus, after: CoreStatus): void {
    const node = this.#node(id);
    assert(after.term >= node.term, "safety/monotonic: a term went back", { id, before: node.term, after: after.term });
    node.term = after.term;
    assert(after.commit >= node.commit, "safety/monotonic: a commit index went back", {
      id,
      before: node.commit,
      after: after.commit,
    });
    assert(after.commit <= after.last, "a commit index lies in the log", {
      id,
      commit: after.commit,
      last: after.last,
    });
    assert(after.last === node.memory.last, "the core's log differs from the records that it returned", {
      id,
      last: after.last,
      handed: node.memory.last,
    });
    this.#checkCommitted(id, node, after.commit);
    if (after.role === "leader") this.#checkLeader(id, node, after);
    // A leader can also learn a commit index from its predecessor's late snapshot, which `installing` has checked.
    const isCounted = after.role === "leader" && after.commit > Math.max(node.commit, node.installed);
    if (isCounted) this.#checkCommitQuorum(id, node, before, after);
    node.commit = after.commit;
  }

  /** Checks all entries up to the commit index. The core returns them later, when they are on its own disk. */
  #checkCommitted(id: NodeId, node: WatchedNode, commit: number): void {
    for (let index = node.commit + 1; index <= commit; index++) {
      const entry = node.memory.at(index);
      if (entry !== undefined) this.#recordCommitted(id, index, entry);
      else
        assert(index <= this.committed, "safety/state-machine: committed an entry that it does not have", {
          id,
          index,
        });
    }
  }

  #recordCommitted(id: NodeId, index: number, entry: LogEntry): void {
    assert(index <= this.committed + 1, "safety/state-machine: committed with a gap", { id, index });
    const known = this.#committed[index - 1];
    if (known === undefined) {
      this.#committed.push({ chain: entry.chain, term: entry.term });
      return;
    }
    assert(known.chain === entry.chain, "safety/state-machine: two entries committed at one index", {
      id,
      index,
      terms: [known.term, entry.term],
    });
  }

  #checkLeader(id: NodeId, node: WatchedNode, status: CoreStatus): void {
    const known = this.#leaders.get(status.term);
    if (known === undefined) {
      this.#leaders.set(status.term, { id, startCount: node.startCount });
      if (status.term > (this.#newestLeader?.term ?? 0))
        this.#newestLeader = { id, startCount: node.startCount, term: status.term };
      const votes = (voter: NodeId): boolean => this.#nodes.get(voter)?.durableVotes.get(status.term) === id;
      const voters = { incoming: incomingVoters(status.configuration), outgoing: status.configuration.outgoing };
      assert(
        this.#adapter === undefined || hasQuorum(voters, votes),
        "safety/durable-before-ack: leads without a quorum of durable votes",
        {
          id,
          term: status.term,
        },
      );
    } else {
      assert(known.id === id && known.startCount === node.startCount, "safety/election: two leaders of one term", {
        known,
        id,
        term: status.term,
      });
    }
    this.#checkCompleteness();
  }

  /**
   * Checks safety/leader-completeness for the leader of the highest term so far. Older leaders may miss what later ones
   * commit. But the newest one has all that an older leader finds committed only now: a quorum had it on disk before
   * the election.
   */
  #checkCompleteness(): void {
    const leader = this.#newestLeader;
    const node = leader === undefined ? undefined : this.#nodes.get(leader.id);
    if (leader === undefined || node === undefined) return;
    if (!node.alive || node.startCount !== leader.startCount || node.term !== leader.term) return;
    assert(
      this.#holdsCommitted(node.memory, this.committed),
      "safety/leader-completeness: a leader misses a committed entry",
      {
        ...leader,
        last: node.memory.last,
        committed: this.committed,
      },
    );
  }

  #checkCommitQuorum(id: NodeId, node: WatchedNode, before: CoreStatus, after: CoreStatus): void {
    const chain = this.committedChain(after.commit);
    const at = node.memory.at(after.commit)?.term;
    assert(
      this.#adapter?.ownTermOnly !== true || at === after.term,
      "safety/own-term-only: an entry of an earlier term was committed by counting",
      {
        id,
        term: after.term,
        index: after.commit,
        of: at,
      },
    );
    const has = (voter: NodeId): boolean => {
      const other = this.#nodes.get(voter);
      if (other === undefined) return false;
      const { everDurable, installed, lost } = other;
      if (Math.max(installed, lost.installed) >= after.commit) return true;
      return (
        chain !== undefined && [everDurable, lost.durable].some((held) => held.get(after.commit)?.has(chain) === true)
      );
    };
    // A step can commit entries and then enter a new configuration. Either one may have been in force for the commit.
    const counted = [before, after].some((status) =>
      hasQuorum({ incoming: incomingVoters(status.configuration), outgoing: status.configuration.outgoing }, has),
    );
    assert(counted, "safety/durable-before-ack: committed without a quorum of disks", {
      id,
      term: node.term,
      commit: after.commit,
    });
    this.#checkCompleteness();
  }

  #holdsCommitted(log: RecordedLog, upTo: number): boolean {
    if (upTo <= log.start.index) return true;
    return log.at(upTo)?.chain === this.committedChain(upTo);
  }

  #isStillLeader(leader: { readonly id: NodeId; readonly startCount: number } | undefined, term: number): boolean {
    if (leader === undefined) return false;
    const node = this.#nodes.get(leader.id);
    return node !== undefined && node.alive && node.startCount === leader.startCount && node.term === term;
  }

  #checkEntry(id: NodeId, node: WatchedNode, record: LogRecord): void {
    const before = node.memory.at(record.index - 1);
    assert(before !== undefined, "safety/log-matching: an entry without the one before it", {
      id,
      index: record.index,
    });
    assert(
      record.chain === chainHash(before.chain, record.term, record.bodyCrc),
      "safety/log-matching: a chain breaks",
      {
        id,
        index: record.index,
      },
    );
    assert(record.term >= before.term, "safety/log-matching: terms fall along a log", { id, index: record.index });
    const key = `${record.index}@${record.term}`;
    const known = this.#chains.get(key);
    if (known === undefined) this.#chains.set(key, record.chain);
    else assert(known === record.chain, "safety/log-matching: same index and term, different logs", { id, at: key });
    node.memory.put(record);
  }

  #checkVote(id: NodeId, node: WatchedNode, record: LogRecord): void {
    assert(record.term >= node.term, "safety/monotonic: a term record goes back", {
      id,
      term: record.term,
      is: node.term,
    });
    const candidate = this.#adapter?.votedFor(record);
    if (candidate === undefined) {
      assert(!node.votes.has(record.term), "safety/durable-vote: a vote was forgotten", { id, term: record.term });
      return;
    }
    if (candidate === "unreadable") return; // the vote in `node.votes` still counts
    const known = node.votes.get(record.term);
    assert(known === undefined || known === candidate, "safety/durable-vote: two votes in one term", {
      id,
      term: record.term,
      candidates: [known, candidate],
    });
    node.votes.set(record.term, candidate);
  }

  #moveStart(id: NodeId, node: WatchedNode, record: LogRecord): void {
    const start = this.#startOf(record);
    assert(record.index <= this.committed, "safety/state-machine: an uncommitted entry was trimmed", {
      id,
      index: record.index,
    });
    assert(record.index >= node.memory.start.index, "safety/monotonic: a log start goes back", {
      id,
      index: record.index,
    });
    assert(record.index <= node.applied, "safety/state-machine: an entry was trimmed that was not applied", {
      id,
      index: record.index,
    });
    node.memory.startAfter(start);
  }

  #startOf(record: LogRecord): LogStart {
    const chain = this.committedChain(record.index);
    assert(chain !== undefined, "safety/state-machine: a log starts after an uncommitted entry", {
      index: record.index,
    });
    return { index: record.index, term: record.term, chain, configuration: { members: [], outgoing: [] } };
  }

  #synced(id: NodeId, node: WatchedNode, records: readonly LogRecord[]): void {
    for (const record of records) {
      if (record.kind === RecordKind.vote) {
        node.durableTerm = Math.max(node.durableTerm, record.term);
        const candidate = this.#adapter?.votedFor(record);
        if (candidate !== undefined && candidate !== "unreadable") {
          const known = node.durableVotes.get(record.term);
          assert(known === undefined || known === candidate, "safety/durable-vote: two durable votes in one term", {
            id,
            term: record.term,
          });
          node.durableVotes.set(record.term, candidate);
        }
      } else if (record.kind === RecordKind.start) {
        node.durable.startAfter(this.#startOf(record));
      } else if (!isSticky(record.kind)) {
        // During a repair there may be a gap below this entry. A recovery would not read it.
        if (node.durable.at(record.index - 1) === undefined) continue;
        node.durable.put(record);
        const held = node.everDurable.get(record.index);
        if (held === undefined) node.everDurable.set(record.index, new Set([record.chain]));
        else held.add(record.chain);
      }
    }
  }

  #node(id: NodeId): WatchedNode {
    const node = this.#nodes.get(id);
    assert(node !== undefined, "a node that was started", { id });
    return node;
  }
}
