/**
 * The Raft page: leader election and log replication.
 * Source  Ongaro & Ousterhout 2014, figure 2. Events describe what the core did, not what the paper prescribes.
 */
import { ByteReader } from "../../src/base/bytes.ts";
import type { ConsensusCore, Effects, Input } from "../../src/consensus/contract/core.ts";
import { type LogRecord, RecordKind } from "../../src/consensus/contract/record.ts";
import { decodeRaftMessage, type RaftMessage } from "../../src/consensus/raft/messages.ts";
import { recoverRaft } from "../../src/consensus/raft/raft.ts";
import type { ObservedEvent } from "../../src/ports/observer.ts";
import { explainRetry, GroupExhibit, type Narrator, textOf } from "./group-exhibit.ts";
import { type Emit, factsOf, replacesCrashed, when } from "./journal.ts";
import type { PacketView, System, Task } from "./system.ts";
import type { Watched } from "./watched-core.ts";

class RaftNarrator implements Narrator {
  readonly consensus = "raft";
  readonly core = recoverRaft;
  readonly majority = "majority";
  readonly roles = { leader: "leader", candidate: "candidate", follower: "follower" };
  readonly logs = {
    title: "Logs",
    note: "Each box is a log entry with its index, colored by term. A dashed border means that this node does not yet know it to be committed.",
  };
  readonly #commits = new Map<number, number>();

  fact({ term }: ConsensusCore): string {
    return `term ${term}`;
  }

  shade({ term }: LogRecord): number {
    return term;
  }

  entryTitle({ index, term }: LogRecord): string {
    return `Entry ${index} of term ${term}`;
  }

  view(frame: Uint8Array): PacketView {
    return messageView(decodeRaftMessage(frame));
  }

  roleChanged(node: number, event: ObservedEvent, emit: Emit): void {
    const { role, term, why, leader } = event;
    const reason = String(why);
    if (role === "pre-candidate") {
      const cause =
        reason === "election timeout" ? "timed out waiting for the leader" : "did not get a majority in time";
      emit(`Node ${node} ${cause}. It requests pre-votes.`, "ask", "pre-vote");
    } else if (role === "candidate") {
      emit(`Node ${node} starts an election for term ${String(term)} and votes for itself.`, "ask", "one-vote");
    } else if (role === "leader") {
      emit(
        `Node ${node} has ${reason}, a majority. It becomes leader for term ${String(term)}.`,
        "yes",
        "leader-starts",
        { type: "elected", node },
      );
    } else if (reason.startsWith("check-quorum")) {
      emit(
        `Node ${node} lost contact with the majority for an election timeout. It steps down.`,
        "no",
        "check-quorum",
        { type: "stepped-down", node },
      );
    } else if (reason === "message from the leader") {
      emit(`Node ${node} follows node ${String(leader)} in term ${String(term)}.`, "quiet", "newer-term");
    } else if (reason === "the vote was lost") {
      emit(`Node ${node} lost the election in term ${String(term)}.`, "no", "majority");
    }
  }

  stepped(
    node: number,
    watched: Watched,
    { input, effects }: { readonly input: Input; readonly effects: Effects },
    emit: Emit,
  ): void {
    const request = input.type === "message" ? decodeRaftMessage(input.frame) : undefined;
    for (const record of effects.persist?.records ?? []) {
      const candidate = record.kind === RecordKind.vote ? new ByteReader(record.body).varint() : 0;
      if (request?.type !== "vote" || candidate === 0 || candidate === node) continue;
      emit(`Node ${node} votes for node ${candidate} in term ${record.term}.`, "yes", "one-vote");
    }
    for (const { to, frame } of effects.send) {
      const said = decodeRaftMessage(frame);
      if (said.type === "vote-response" && !said.granted) this.#rejected(node, to, { watched, request }, emit);
    }
    for (const event of effects.events) {
      if (event.type === "ignored" && event.message === "vote") {
        emit(
          `Node ${node} ignores the vote request of node ${event.from}: the leader is still alive.`,
          "no",
          "live-leader",
        );
      } else if (event.type === "truncated") {
        const range = event.from === event.to ? `entry ${event.from}` : `entries ${event.from} to ${event.to}`;
        emit(`Node ${node} truncates ${range} to match the leader's log.`, "no", "conflict");
      }
    }
    if (watched.core.role === "leader") this.#committed(node, watched, emit);
  }

  #rejected(
    node: number,
    to: number,
    step: { readonly watched: Watched; readonly request: RaftMessage | undefined },
    emit: Emit,
  ): void {
    const { request, watched } = step;
    if (request?.type !== "vote") return;
    const { core, log } = watched;
    const last = Math.max(0, ...log.keys());
    const lastTerm = log.get(last)?.term ?? 0;
    const isOlder = request.lastTerm < lastTerm || (request.lastTerm === lastTerm && request.lastIndex < last);
    if (isOlder) emit(`Node ${node} rejects candidate ${to}, whose log is less up to date.`, "no", "newer-log");
    else if (core.leader !== undefined)
      emit(`Node ${node} rejects candidate ${to}: the leader is still alive.`, "no", "live-leader");
    else emit(`Node ${node} rejects candidate ${to}: it has already voted in this term.`, "no", "one-vote");
  }

  #committed(node: number, watched: Watched, emit: Emit): void {
    const { core, log } = watched;
    const before = this.#commits.get(node) ?? 0;
    this.#commits.set(node, core.commit);
    for (let index = before + 1; index <= core.commit; index++) {
      const record = log.get(index);
      if (record?.term !== core.term) continue; // committed earlier, under another leader
      const lines = textOf(record);
      if (record.kind === RecordKind.noop) {
        emit(`The no-op entry of node ${node}'s term is committed. The leader now serves clients.`, "yes", "commit");
      } else if (record.kind === RecordKind.command && lines !== "") {
        emit(`A majority has entry ${index}, “${lines}”. It is committed.`, "yes", "commit");
        explainRetry(record, watched, "entry", emit);
      }
    }
  }
}

function messageView(message: RaftMessage): PacketView {
  switch (message.type) {
    case "vote":
      return message.pre
        ? { tone: "ask", label: "pre-vote", text: `Pre-vote request for term ${message.term}?` }
        : { tone: "ask", label: "RequestVote", text: `RequestVote for term ${message.term}.` };
    case "vote-response": {
      const tone = message.granted ? "yes" : "no";
      const label = message.granted ? "granted" : "rejected";
      return { tone, label, text: `Vote ${label} for term ${message.requestTerm}.` };
    }
    case "append": {
      const [first, last] = [message.entries[0]?.index, message.entries.at(-1)?.index];
      if (first === undefined) return { tone: "quiet", label: "", text: `Commit index ${message.commit}.` };
      const range = first === last ? `${first}` : `${first}–${last ?? ""}`;
      return {
        tone: "data",
        label: `append ${range}`,
        text: `AppendEntries ${range}; commit index ${message.commit}.`,
      };
    }
    case "append-response":
      if (message.rejectedIndex > 0)
        return {
          tone: "no",
          label: "rejected",
          text: `Append rejected: log mismatch at index ${message.rejectedIndex}.`,
        };
      return { tone: "yes", label: `ack ${message.match}`, text: `The logs match up to index ${message.match}.` };
    case "heartbeat":
      return { tone: "quiet", label: "", text: `Heartbeat in term ${message.term}.` };
    case "heartbeat-response":
      return { tone: "quiet", label: "", text: "Heartbeat response." };
    case "timeout-now":
      return { tone: "ask", label: "TimeoutNow", text: "Start an election now." };
  }
}

// ── The tour ──

function tasksFor(size: number): readonly Task[] {
  const spare = Math.floor((size - 1) / 2);
  const left = size - spare;
  return [
    {
      text: "Wait for a leader. Press “Write”. Watch the leader replicate the entry to the followers.",
      isDone: when("stored"),
      lesson: `The write was acknowledged once a majority, ${left} of ${size} nodes, had it. Any two majorities overlap, so every later majority includes a node with this entry.`,
    },
    {
      text: "Select the leader. Press “Crash”. Wait for a new leader.",
      isDone: when("elected", replacesCrashed),
      lesson: "The remaining nodes are still a majority. They elected a new leader, and its log contains your write.",
    },
    {
      text: `Crash the new leader too. ${spare > 1 ? "Wait for a new leader. Crash that one as well. " : ""}Press “Write”. Wait for the response.`,
      isDone: when("not-stored", ({ off }) => off.length > spare),
      lesson: `${left - 1} of ${size} is not a majority, so there is no leader and writes fail. The next two tasks show why the remaining nodes must not continue alone.`,
    },
    {
      text: "Restart all crashed nodes. Wait for a leader.",
      isDone: (facts) => facts.at(-1)?.off.length === 0 && factsOf(facts, "elected").length > 0,
      lesson:
        "As soon as a majority is up, it elects a leader. Your first write is still in the logs: the cluster was unavailable but lost no data.",
    },
    {
      text: "Select the leader. Press “Isolate”, which cuts all its links. Wait for a new leader.",
      isDone: (facts) =>
        factsOf(facts, "elected").some(
          ({ previous, isolated }) =>
            isolated.includes(previous) && factsOf(facts, "stepped-down").some(({ node }) => node === previous),
        ),
      lesson: `The old leader cannot tell a network partition from a crash of the other nodes. If both sides continued, their logs would diverge (split brain). Only a majority may continue, because there can be only one. A cluster of ${size} therefore tolerates ${spare} failed ${spare === 1 ? "node" : "nodes"}, but not ${spare + 1}.`,
    },
  ];
}

const words: System["words"] = [
  ["Log", "The ordered list of all writes, one per entry. Each node has a replica, shown below the diagram."],
  ["Majority", "More than half of all nodes, including failed ones: 2 of 3, or 3 of 5. Also called a quorum."],
  ["Committed", "A majority has the entry on disk. Only then is the write acknowledged."],
  [
    "Leader",
    "The only node that appends entries. Followers replicate them. A candidate requests votes to become leader.",
  ],
  ["Term", "A numbered period that starts with an election and has at most one leader."],
  ["Dots", "Messages. The small gray ones are heartbeats."],
  [
    "Rings",
    "A node's election timeout. Each message from the leader resets it. When it expires, the node requests votes.",
  ],
];

export const raft: System = {
  id: "raft",
  name: "Raft",
  summary: "The nodes replicate one log. One node is the leader; if it fails, the others elect a new one.",
  sizes: [3, 5, 4],
  beginsAtMs: 500,
  speed: 100,
  hasNetwork: true,
  requests: [{ what: "write", label: "Write", key: "w" }],
  words,
  tasks: tasksFor,
  open: (options) => new GroupExhibit(new RaftNarrator(), tasksFor(options.size), options),
};
