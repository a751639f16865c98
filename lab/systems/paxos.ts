/**
 * The Paxos page. Every node is a proposer, an acceptor and a learner.
 * Source  Lamport 2001, "Paxos made simple", sections 2.2 (the phases) and 3 (one instance for each slot).
 */
import type { ConsensusCore, Effects, Input } from "../../src/consensus/contract/core.ts";
import { type LogRecord, RecordKind } from "../../src/consensus/contract/record.ts";
import { ballotText, isChosenBallot, nodeOf, roundOf } from "../../src/consensus/paxos/ballot.ts";
import { recoverPaxos } from "../../src/consensus/paxos/core-factory.ts";
import { decodePaxosMessage, type PaxosMessage } from "../../src/consensus/paxos/messages.ts";
import { readAccepted } from "../../src/consensus/paxos/value.ts";
import type { ObservedEvent } from "../../src/ports/observer.ts";
import { describePaxosFrame } from "../../src/sim/report/describe-paxos.ts";
import { explainRetry, GroupExhibit, type Narrator, textOf } from "./group-exhibit.ts";
import { type Emit, factsOf, when } from "./journal.ts";
import type { PacketView, System, Task, Tone } from "./system.ts";
import type { Watched } from "./watched-core.ts";

class PaxosNarrator implements Narrator {
  readonly consensus = "paxos";
  readonly core = recoverPaxos;
  readonly majority = "paxos-chosen";
  readonly roles = { leader: "leading proposer", candidate: "proposer", follower: "acceptor, learner" };
  readonly logs = {
    title: "Slots",
    note: "Each box is an accepted value, colored by the ballot that first proposed it. A dashed border means that this node does not yet know whether the value is chosen.",
  };
  readonly #chosen = new Map<number, number>();
  readonly #roles = new Map<number, string>();

  fact({ term }: ConsensusCore): string {
    return term === 0 ? "" : `ballot ${ballotText(term)}`;
  }

  shade(record: LogRecord): number {
    const { origin } = readAccepted(record);
    return roundOf(origin) + nodeOf(origin);
  }

  entryTitle({ index, term }: LogRecord): string {
    return `Slot ${index}, ${isChosenBallot(term) ? "learned as chosen" : `accepted under ballot ${ballotText(term)}`}`;
  }

  view(frame: Uint8Array): PacketView {
    const message = decodePaxosMessage(frame);
    const [tone, label] = labelOf(message);
    return { tone, label, text: `${describePaxosFrame(frame) ?? "Heartbeat"}.` };
  }

  roleChanged(node: number, { role, term, why, leader }: ObservedEvent, emit: Emit): void {
    const reason = String(why);
    const was = this.#roles.get(node);
    this.#roles.set(node, String(role));
    if (role === "leader" && was === "leader") {
      emit(
        `The membership is chosen, which starts a new era. Proposer ${node} remains leader with ballot ${ballotText(term as never)}.`,
        "yes",
        "paxos-era",
      );
    } else if (role === "pre-candidate") {
      const cause =
        reason === "election timeout" ? "timed out waiting for a leading proposer" : "did not get a majority in time";
      emit(`Node ${node} ${cause}. It requests pre-votes.`, "ask", "paxos-pre-vote");
    } else if (role === "candidate") {
      emit(`Phase 1: proposer ${node} picks a new ballot and sends prepare requests.`, "ask", "paxos-prepare");
    } else if (role === "leader") {
      emit(
        `Phase 2: proposer ${node} has ${reason}, a majority, and may propose values under ballot ${ballotText(term as never)}.`,
        "yes",
        "paxos-plan",
        { type: "elected", node },
      );
    } else if (reason.startsWith("check-quorum")) {
      emit(`Proposer ${node} lost contact with the majority and steps down.`, "no", "check-quorum");
    } else if (reason === "a higher ballot was promised" && (was === "candidate" || was === "leader")) {
      emit(`Proposer ${node} sees a higher ballot and abandons its own.`, "no", "paxos-promise");
    } else if (reason === "message from the leader") {
      emit(`Node ${node} follows proposer ${String(leader)}.`, "quiet", "paxos-promise", { type: "follows", node });
    }
  }

  stepped(
    node: number,
    watched: Watched,
    { effects }: { readonly input: Input; readonly effects: Effects },
    emit: Emit,
  ): void {
    for (const { to, frame } of effects.send) this.#sent(node, to, decodePaxosMessage(frame), emit);
    if (watched.core.role === "leader") {
      for (const record of effects.persist?.records ?? []) proposed(node, record, emit);
    }
    this.#learned(node, watched, emit);
  }

  #sent(node: number, to: number, message: PaxosMessage, emit: Emit): void {
    if (message.type === "promise") {
      const { ballot, reports } = message;
      const had =
        reports.length === 0
          ? ""
          : ` It reports accepted values for ${reports.length === 1 ? "one slot" : `${reports.length} slots`}.`;
      emit(
        `Acceptor ${node} promises proposer ${to} to reject ballots below ${ballotText(ballot)}.${had}`,
        "yes",
        "paxos-promise",
      );
    } else if (message.type === "rejection" && message.why === "promised") {
      emit(
        `Acceptor ${node} rejects ballot ${ballotText(message.ballot)}: it has promised ${ballotText(message.promised)}.`,
        "no",
        "paxos-promise",
      );
    } else if (message.type === "accepted") {
      const slots = message.ranges
        .map(([first, last]) => (first === last ? `${first}` : `${first} to ${last}`))
        .join(", ");
      emit(`Acceptor ${node} accepts slot ${slots}.`, "quiet", "paxos-promise");
    }
  }

  #learned(node: number, watched: Watched, emit: Emit): void {
    const { core, log } = watched;
    const before = this.#chosen.get(node) ?? 0;
    this.#chosen.set(node, core.commit);
    for (let index = before + 1; index <= core.commit; index++) {
      const record = log.get(index);
      const text = record === undefined ? "" : textOf(record);
      if (record === undefined || text === "") continue;
      if (core.role === "leader") {
        emit(`A majority has accepted slot ${index}: “${text}” is chosen.`, "yes", "paxos-chosen");
        explainRetry(record, watched, "slot", emit);
      } else
        emit(`Learner ${node} learns that “${text}” is chosen in slot ${index}.`, "quiet", "paxos-learn", {
          type: "learned",
        });
    }
  }
}

/** A leading proposer persists exactly what it proposes. A value retains the ballot that first proposed it. */
function proposed(node: number, record: LogRecord, emit: Emit): void {
  const text = textOf(record);
  if (record.kind !== RecordKind.acceptedCommand || text === "" || isChosenBallot(record.term)) return;
  if (readAccepted(record).origin === record.term)
    emit(`Proposer ${node} proposes “${text}” in slot ${record.index}.`, "data", "paxos-plan");
  else {
    emit(
      `Proposer ${node} found “${text}” in slot ${record.index}. It may have been chosen, so it proposes the same value again.`,
      "data",
      "paxos-highest",
      { type: "adopted", node },
    );
  }
}

function labelOf(message: PaxosMessage): readonly [tone: Tone, label: string] {
  switch (message.type) {
    case "pre-vote":
      return ["ask", "pre-vote"];
    case "pre-vote-response":
      return message.granted ? ["yes", "granted"] : ["no", "rejected"];
    case "prepare":
      return message.keepAlive ? ["quiet", ""] : ["ask", `prepare ${short(message.ballot)}`];
    case "promise":
      return ["yes", "promise"];
    case "rejection":
      return ["no", "rejected"];
    case "accept":
      return message.values.length === 0 ? ["quiet", ""] : ["data", `accept ${message.first}`];
    case "accepted":
      return ["yes", "accepted"];
    case "chosen-values":
    case "accepted-values":
      return ["data", "values"];
    case "fetch-chosen":
    case "fetch-accepted":
      return ["ask", "fetch"];
    case "timeout-now":
      return ["ask", "timeout-now"];
    case "heartbeat":
    case "heartbeat-response":
    case "move-start":
    case "offer-start":
      return ["quiet", ""];
  }
}

/** Formats a ballot without its era, which changes only with the membership. */
const short = (ballot: Parameters<typeof roundOf>[0]): string => `${roundOf(ballot)}.${nodeOf(ballot)}`;

// ── The tour ──

const tasks: readonly Task[] = [
  {
    text: "Wait for a leading proposer. Press “Write”. Watch the value reach a majority of acceptors, and then the learners.",
    isDone: when("learned"),
    lesson:
      "A value is chosen as soon as a majority has accepted it, even if no node knows that yet. Learners find out later.",
  },
  {
    text: "Press “Stop”. Press “Write”. Press “Step” until the log says “proposes”. Crash the leading proposer. Press “Play”.",
    isDone: when("adopted"),
    lesson:
      "The next proposer collects the accepted values from a majority. If a value may have been chosen, at least one acceptor reports it, and the proposer adopts it instead of its own.",
  },
  {
    text: "Restart all crashed nodes. Isolate the leading proposer. Wait for a new one. Reconnect the isolated node.",
    isDone: (facts) => {
      const last = facts.at(-1);
      const replaced = factsOf(facts, "elected").filter(({ previous, isolated }) => isolated.includes(previous));
      return last?.type === "follows" && replaced.some(({ previous }) => previous === last.node);
    },
    lesson:
      "An isolated proposer may still act as leader, and that is safe: a majority has promised a higher ballot, so the lower one cannot get a value chosen. Once reconnected, it follows the new proposer.",
  },
];

export const paxos: System = {
  id: "paxos",
  name: "Paxos",
  summary:
    "Proposers propose values, acceptors choose one per slot, and learners learn the result. Every node here plays all three roles.",
  sizes: [3, 5],
  beginsAtMs: 500,
  speed: 100,
  hasNetwork: true,
  requests: [{ what: "write", label: "Write", key: "w" }],
  tasks: () => tasks,
  open: (options) => new GroupExhibit(new PaxosNarrator(), tasks, options),
};
