/**
 * Collects the effects of the current step, in order.
 * Source  Ongaro 2014, sections 3.8 (what must be on disk before a response) and 10.2.1 (what need not wait).
 * Owns    which messages are sent immediately and which wait for the disk. Nothing is retained after `take`.
 * Leaves  the waiting to `durability.ts`.
 *
 * raft/durable-before-send. A response that reveals a term, a vote or an entry is sent only once that is durable on
 *     this node. The leader's appends and heartbeats need not wait: they say nothing about the leader's disk, and the
 *     leader counts its own copy only once it is durable.
 */
import { assert } from "../../base/assert.ts";
import type { LogIndex, NodeId } from "../../base/ids.ts";
import type { Effects, RejectionReason } from "../contract/core.ts";
import { EffectsBuilder } from "../contract/effects-builder.ts";
import { type LogRecord, RecordKind } from "../contract/record.ts";
import type { Durability } from "./durability.ts";
import { type AppendResponse, encodeRaftMessage, type RaftMessage, type VoteResponse } from "./messages.ts";

/**
 * Messages that may be sent before a disk write completes (raft/durable-before-send). Vote requests and heartbeat
 * responses sometimes have to wait.
 */
export type ImmediateMessage = Exclude<RaftMessage, AppendResponse | VoteResponse>;

export class StepEffects extends EffectsBuilder {
  #afterDurable: { readonly to: NodeId; readonly message: RaftMessage }[] = [];

  /** For messages that say nothing about this node's disk. */
  sendNow(to: NodeId, message: ImmediateMessage): void {
    assert(
      message.type !== "vote" || message.pre,
      "raft/durable-before-send: a candidate's vote is durable before it requests votes",
    );
    this.outgoing.push({ to, frame: encodeRaftMessage(message), hasEntries: message.type === "append" });
  }

  /** raft/durable-before-send: sends the message as soon as all records of this and earlier steps are durable. */
  sendAfterDurable(to: NodeId, message: RaftMessage): void {
    this.#afterDurable.push({ to, message });
  }

  /** Sends a message whose disk write is complete. */
  release(to: NodeId, message: RaftMessage): void {
    this.outgoing.push({ to, frame: encodeRaftMessage(message), hasEntries: false });
  }

  /** True if this step changes the term or the vote. */
  get writesVote(): boolean {
    return this.records.some((r) => r.kind === RecordKind.vote);
  }

  /** Reports a message that changed nothing, and why. */
  ignore(from: NodeId, message: string, why: string): void {
    this.emit({ type: "ignored", from, message, why });
  }

  accept(entry: Pick<LogRecord, "index" | "term">): void {
    this.setOutcome({ type: "accepted", index: entry.index, term: entry.term });
  }

  reject(reason: RejectionReason, leader: NodeId | undefined, why?: string): void {
    this.setOutcome({ type: "rejected", reason, leader, ...(why === undefined ? {} : { why }) });
  }

  /** Ends the step and returns its effects. `last` is the last index of the log. */
  take(durability: Durability, last: LogIndex, committed: readonly LogRecord[]): Effects {
    const ticket = this.records.length > 0 ? durability.begin(this.records, last) : undefined;
    if (this.#afterDurable.length > 0) {
      for (const { to, message } of this.#afterDurable) {
        if (!durability.hold(to, message)) this.release(to, message);
      }
      this.#afterDurable = [];
    }
    return this.build(ticket, committed);
  }
}
