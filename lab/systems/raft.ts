/**
 * Raft's page: its elections and its log in log.
 * Source  Ongaro & Ousterhout 2014, figure 2. The log say what the core did, not what the paper expects.
 */
import { ByteReader } from "../../src/base/bytes.ts";
import type { ConsensusCore, Effects, Input } from "../../src/consensus/contract/core.ts";
import { type LogRecord, RecordKind } from "../../src/consensus/contract/record.ts";
import { decodeRaftMessage, type RaftMessage } from "../../src/consensus/raft/messages.ts";
import { recoverRaft } from "../../src/consensus/raft/raft.ts";
import type { ObservedEvent } from "../../src/ports/observer.ts";
import { GroupExhibit, type Emit, type Narrator, textOf } from "./group-exhibit.ts";
import type { Exhibit, PacketView, System, Task } from "./system.ts";
import type { Watched } from "./watched-core.ts";

class RaftNarrator implements Narrator {
  readonly consensus = "raft";
  readonly core = recoverRaft;
  readonly majority = "majority";
  readonly roles = { leader: "leader", candidate: "candidate", follower: "follower" };
  readonly logs = {
    title: "Logs",
    note: "Each box is an entry with its number. The colour is its term; a dashed border means not committed, as far as this node knows.",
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
      const heard =
        reason === "election timeout" ? "has heard no leader for its whole timeout" : "got no majority in time";
      emit(`Node ${node} ${heard}. It asks who would vote for it.`, "ask", "pre-vote");
    } else if (role === "candidate") {
      emit(`Node ${node} starts an election for term ${String(term)} and votes for itself.`, "ask", "one-vote");
    } else if (role === "leader") {
      emit(`Node ${node} has ${reason}, a majority. It leads term ${String(term)}.`, "yes", "leader-starts");
    } else if (reason.startsWith("check-quorum")) {
      emit(`Node ${node} has not heard a majority for an election timeout. It stops leading.`, "no", "check-quorum");
    } else if (reason === "a leader was heard") {
      emit(`Node ${node} follows node ${String(leader)} in term ${String(term)}.`, "quiet", "newer-term");
    } else if (reason === "the vote was lost") {
      emit(`Node ${node} has lost the vote in term ${String(term)}.`, "no", "majority");
    }
  }

  stepped(
    node: number,
    watched: Watched,
    { input, effects }: { readonly input: Input; readonly effects: Effects },
    emit: Emit,
  ): void {
    const asked = input.type === "message" ? decodeRaftMessage(input.frame) : undefined;
    for (const record of effects.persist?.records ?? []) {
      const candidate = record.kind === RecordKind.vote ? new ByteReader(record.body).varint() : 0;
      if (asked?.type !== "vote" || candidate === 0 || candidate === node) continue;
      emit(`Node ${node} votes for node ${candidate} in term ${record.term}.`, "yes", "one-vote");
    }
    for (const { to, frame } of effects.send) {
      const said = decodeRaftMessage(frame);
      if (said.type === "vote-response" && !said.granted) this.#refused(node, to, { watched, asked }, emit);
    }
    for (const event of effects.events) {
      if (event.type === "ignored" && event.message === "vote") {
        emit(
          `Node ${node} ignores the vote request of node ${event.from}: it hears a live leader.`,
          "no",
          "live-leader",
        );
      } else if (event.type === "truncated") {
        const range = event.from === event.to ? `entry ${event.from}` : `entries ${event.from} to ${event.to}`;
        emit(`Node ${node} removes ${range}, which the leader does not have.`, "no", "conflict");
      }
    }
    if (watched.core.role === "leader") this.#committed(node, watched, emit);
  }

  #refused(
    node: number,
    to: number,
    step: { readonly watched: Watched; readonly asked: RaftMessage | undefined },
    emit: Emit,
  ): void {
    const { asked, watched } = step;
    if (asked?.type !== "vote") return;
    const { core, log } = watched;
    const last = Math.max(0, ...log.keys());
    const lastTerm = log.get(last)?.term ?? 0;
    const isOlder = asked.lastTerm < lastTerm || (asked.lastTerm === lastTerm && asked.lastIndex < last);
    if (isOlder) emit(`Node ${node} refuses node ${to}, whose log is older than its own.`, "no", "newer-log");
    else if (core.leader !== undefined)
      emit(`Node ${node} refuses node ${to}: it hears a live leader.`, "no", "live-leader");
    else emit(`Node ${node} refuses node ${to}: it has given its vote in this term.`, "no", "one-vote");
  }

  #committed(node: number, { core, log }: Watched, emit: Emit): void {
    const before = this.#commits.get(node) ?? 0;
    this.#commits.set(node, core.commit);
    for (let index = before + 1; index <= core.commit; index++) {
      const record = log.get(index);
      if (record?.term !== core.term) continue; // committed earlier, under another leader
      const lines = textOf(record);
      if (record.kind === RecordKind.noop) {
        emit(`A majority has the first entry of node ${node}'s term. Now it serves clients.`, "yes", "commit");
      } else if (record.kind === RecordKind.command && lines !== "") {
        emit(`A majority has entry ${index}, “${lines}”. It is committed.`, "yes", "commit");
      }
    }
  }
}

function messageView(message: RaftMessage): PacketView {
  switch (message.type) {
    case "vote":
      return message.pre
        ? { tone: "ask", label: "would you?", text: `Would you vote for me in term ${message.term}?` }
        : { tone: "ask", label: "vote?", text: `Vote for me in term ${message.term}.` };
    case "vote-response": {
      const tone = message.granted ? "yes" : "no";
      return { tone, label: tone, text: `${message.granted ? "Yes" : "No"}, in term ${message.asked}.` };
    }
    case "append": {
      const [first, last] = [message.entries[0]?.index, message.entries.at(-1)?.index];
      if (first === undefined) return { tone: "quiet", label: "", text: `Committed up to ${message.commit}.` };
      const range = first === last ? `${first}` : `${first}–${last ?? ""}`;
      return { tone: "data", label: `entry ${range}`, text: `Append ${range}; committed up to ${message.commit}.` };
    }
    case "append-response":
      if (message.refused > 0)
        return { tone: "no", label: "gap", text: `I lack what comes before ${message.refused}.` };
      return { tone: "yes", label: `has ${message.match}`, text: `My log equals yours up to ${message.match}.` };
    case "heartbeat":
      return { tone: "quiet", label: "", text: `Heartbeat of term ${message.term}.` };
    case "heartbeat-response":
      return { tone: "quiet", label: "", text: "I hear you." };
    case "timeout-now":
      return { tone: "ask", label: "you lead", text: "Start an election now." };
  }
}

// ── The tour ──

const offCount = ({ run }: Exhibit): number => run.nodes().filter(({ state }) => state === "off").length;
const leads = (exhibit: Exhibit): boolean => exhibit.nodeViews().some(({ state }) => state === "leader");

/** Whether it was said after the last thing that the reader did to a node or a link. */
const loggedSinceFault = ({ log }: Exhibit, pattern: RegExp): boolean =>
  log.findLastIndex(({ text }) => pattern.test(text)) > log.findLastIndex(({ text }) => text.startsWith("You "));

function tasksFor(size: number): readonly Task[] {
  const spare = Math.floor((size - 1) / 2);
  const left = size - spare;
  return [
    {
      text: "Wait until a node leads, then press “Write”. Watch the leader copy the value to the others.",
      isDone: ({ log }) => log.some(({ text }) => text.endsWith("is stored.")),
      lesson: `The client got its answer when ${left} of ${size} nodes had the value: a majority. Any two majorities share a node, so every later majority knows the value.`,
    },
    {
      text: "Switch off the leader: select it, then press “Switch off”. Wait until somebody else leads.",
      isDone: (exhibit) => offCount(exhibit) === 1 && loggedSinceFault(exhibit, /It leads term/),
      lesson: `${size - 1} of ${size} nodes are left: still a majority. They could elect a new leader, and its log has your value.`,
    },
    {
      text: `Switch off the new leader${spare > 1 ? `, and the one after it, until ${left - 1} nodes are left` : " too"}. Then press “Write”.`,
      isDone: (exhibit) => offCount(exhibit) > spare && loggedSinceFault(exhibit, /is not stored|gets no answer/),
      lesson: `${left - 1} of ${size} is no majority, so nobody leads and nothing is written. Why does nobody just go on? The next two tasks show it.`,
    },
    {
      text: "Switch all nodes on again, and wait for a leader.",
      isDone: (exhibit) => offCount(exhibit) === 0 && leads(exhibit),
      lesson:
        "As soon as a majority is there, it elects a leader. Your first value is still in the logs: the cluster had stopped, and lost nothing.",
    },
    {
      text: "Select the leader and press “Cut off”. It stays alive, but hears nobody. Wait until somebody else leads.",
      isDone: (exhibit) => loggedSinceFault(exhibit, /It stops leading/) && leads(exhibit),
      lesson: `For the old leader this looks just as if the others were dead. But they are alive, and go on. If it went on too, there would be two different logs. So only a majority may go on, because there can be only one: a cluster of ${size} survives ${spare} dead ${spare === 1 ? "node" : "nodes"}, and not ${spare + 1}.`,
    },
  ];
}

const words: System["words"] = [
  [
    "Log",
    "The list of all writes, in their order. Each node has a copy, shown below the drawing. An entry is one place in it.",
  ],
  ["Majority", "More than half of all nodes, the dead ones counted: 2 of 3, or 3 of 5."],
  ["Committed", "A majority has the entry on disk. Only then the client hears that it is stored."],
  [
    "Leader",
    "The one node that adds entries. Followers copy them. A candidate asks for votes to become the leader.",
  ],
  ["Term", "The number of an election, and of the time in which its winner leads."],
  ["Dots", "Messages. With the small grey ones, the heartbeats, the leader says that it is alive."],
  [
    "Rings",
    "A node's timeout. Each message of the leader fills it again. When it runs out, the node asks for votes.",
  ],
];

export const raft: System = {
  id: "raft",
  name: "Raft",
  summary: "A few nodes keep the same log. One of them leads; if it dies, the others elect another one.",
  sizes: [3, 5, 4],
  beginsAtMs: 500,
  speed: 100,
  hasNetwork: true,
  requests: [{ what: "write", label: "Write", key: "w" }],
  words,
  tasks: tasksFor,
  open: (options) => new GroupExhibit(new RaftNarrator(), options),
};
