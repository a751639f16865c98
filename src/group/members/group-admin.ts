/**
 * Administrative requests to a group: membership changes and leadership transfer.
 * Owns    routing the request to the leader and retrying it; executing it on the leader.
 * Leaves  request validation and encoding to `membership.ts`; joint consensus to the core.
 */
import { assert } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import {
  type Configuration,
  encodeConfiguration,
  incomingVoters,
  isJoint,
  type Member,
  mayLead,
} from "../../consensus/contract/configuration.ts";
import type { QuorumSpec } from "../../consensus/quorum/quorum-spec.ts";
import { formatQuorums } from "../../consensus/quorum/spec-text.ts";
import { sleep } from "../../ports/clock.ts";
import type { CoreDriver } from "../driver.ts";
import type { CallOptions, ChangeOptions } from "../handle.ts";
import { ignoreOperatingError } from "../ignore-operating-error.ts";
import type { GroupCallOptions } from "../requests/group-calls.ts";
import { decodeAdminRequest, encodeChange, encodeTransfer, rejectionError } from "./membership.ts";

const POLL_MS = 10;

type Call = (to: NodeId | undefined, request: Uint8Array, options: GroupCallOptions) => Promise<Uint8Array>;

export class GroupAdmin {
  readonly #driver: CoreDriver;
  readonly #call: Call;

  constructor(driver: CoreDriver, call: Call) {
    this.#driver = driver;
    this.#call = call;
  }

  async changeMembers(
    change: (members: readonly Member[]) => readonly Member[],
    options: ChangeOptions = {},
  ): Promise<void> {
    let requested = "";
    try {
      await this.#callWithRetry(options, { repeatable: options.repeatable === true }, () => {
        const { configuration } = this.#driver.core.status();
        const members = change(configuration.members);
        requested = membersText(members);
        return encodeChange(this.#checksum(configuration), members, options.quorums);
      });
    } catch (error) {
      const isUnknown = error instanceof AlthingError && error.retry === "unsafe" && options.signal?.aborted !== true;
      if (!isUnknown || this.#driver.isLeader || !(await this.#takesEffect(requested, options.quorums))) throw error;
    }
  }

  /**
   * Handles a lost response from the leader. That is common when a member's address changes, because the connection to
   * the old address is closed. This node can still observe locally whether the members are the requested ones.
   */
  async #takesEffect(requested: string, quorums: QuorumSpec | undefined): Promise<boolean> {
    const { ports, settings } = this.#driver;
    const deadlineMs = ports.clock.monotonicMs() + 2 * settings.timings.electionMs;
    while (ports.clock.monotonicMs() < deadlineMs && !this.#driver.closed) {
      const { commit, configuration, configurationIndex } = this.#driver.core.status();
      const isSettled = commit >= configurationIndex && !isJoint(configuration);
      const hasQuorums = quorums === undefined || sameQuorums(configuration.quorums, quorums);
      if (isSettled && hasQuorums && membersText(configuration.members) === requested) return true;
      await sleep(ports.clock, POLL_MS);
    }
    return false;
  }

  async transferLeader(to: NodeId, options: CallOptions = {}): Promise<void> {
    await this.#callWithRetry(options, { repeatable: true }, () => encodeTransfer(to));
  }

  /**
   * Calls the leader until it succeeds, rejects permanently, or the deadline passes. If a call may have been executed,
   * only an idempotent request is retried. Most membership changes are not idempotent: applied to their own result,
   * they would be a different change.
   */
  async #callWithRetry(
    options: CallOptions,
    kind: { readonly repeatable: boolean },
    request: () => Uint8Array,
  ): Promise<void> {
    const { ports, settings } = this.#driver;
    const { clock } = ports;
    const deadlineMs = clock.monotonicMs() + (options.timeoutMs ?? settings.timings.callTimeoutMs);
    const attemptMs = kind.repeatable ? 2 * settings.timings.electionMs : Number.POSITIVE_INFINITY;
    let unknown: unknown;
    for (;;) {
      options.signal?.throwIfAborted();
      const endMs = Math.min(deadlineMs, clock.monotonicMs() + attemptMs);
      try {
        await this.#call(this.#driver.leader, request(), { control: true, deadlineMs: endMs, signal: options.signal });
        return;
      } catch (error) {
        const retry = error instanceof AlthingError ? error.retry : "never";
        const isRetryable = retry === "safe" || (retry === "unsafe" && kind.repeatable);
        if (!isRetryable) throw error;
        if (retry === "unsafe") unknown = error;
        // The last error may report that nothing was done, although an earlier attempt succeeded.
        if (clock.monotonicMs() >= deadlineMs || this.#driver.closed) throw unknown ?? error;
      }
      await sleep(clock, settings.timings.heartbeatMs);
    }
  }

  // ---------------------------------------------------------------- at the leader

  /** Executes a request on the leader. Throws `BytesError` if it cannot be decoded. */
  handle(bytes: Uint8Array): Promise<Uint8Array> {
    const request = decodeAdminRequest(bytes);
    if (request.type === "transfer") return this.transfer(nodeId(request.to));
    if (request.base !== this.#checksum(this.#driver.core.status().configuration)) {
      throw new AlthingError("NOT_LEADER", "Cannot change the members: they have changed in the meantime; try again");
    }
    return this.#change(request.members, request.quorums);
  }

  async #change(members: readonly Member[], quorums: QuorumSpec | undefined): Promise<Uint8Array> {
    if (members.some((m) => m.acceptor === true) && this.#driver.settings.peers.consensus !== "paxos") {
      throw new AlthingError(
        "MEMBERSHIP_REJECTED",
        "Cannot change the members: acceptors need the consensus engine paxos",
      );
    }
    const outcome = this.#driver.step({ type: "change", members, quorums });
    assert(outcome !== undefined, "a change has an outcome");
    if (outcome.type === "rejected") throw rejectionError(outcome, "change the members");
    const { ports, settings, core } = this.#driver;
    const { term } = core;
    const requested = membersText(members);
    const deadlineMs = ports.clock.monotonicMs() + settings.timings.callTimeoutMs;
    for (;;) {
      const { commit, configuration, configurationIndex } = core.status();
      const isCommitted = commit >= outcome.index;
      // Another leader may have committed another entry at this index.
      const actual = isCommitted ? core.startAt(outcome.index)?.configuration : undefined;
      const isOurs =
        membersText(actual?.members ?? []) === requested &&
        (quorums === undefined || sameQuorums(actual?.quorums, quorums));
      if (isOurs && commit >= configurationIndex && !isJoint(configuration)) return EMPTY_BYTES;
      const isLost = isCommitted ? !isOurs : core.term !== term;
      if (isLost || ports.clock.monotonicMs() >= deadlineMs || this.#driver.closed) {
        throw new AlthingError(
          "OUTCOME_UNKNOWN",
          "Cannot determine whether the members changed: there was no result in time; list the members to find out",
        );
      }
      await sleep(ports.clock, POLL_MS);
    }
  }

  /** One attempt, if this node leads. */
  async transfer(to: NodeId): Promise<Uint8Array> {
    if (to === this.#driver.nodeId && this.#driver.isLeader) return EMPTY_BYTES;
    const outcome = this.#driver.step({ type: "transfer", to });
    assert(outcome !== undefined, "a transfer has an outcome");
    if (outcome.type === "rejected") {
      const why = outcome.reason === "invalid-members" ? `node ${to} is not a voter that may lead` : outcome.why;
      throw rejectionError({ ...outcome, ...(why !== undefined && { why }) }, "move the leadership");
    }
    const { ports, settings } = this.#driver;
    const deadlineMs = ports.clock.monotonicMs() + 2 * settings.timings.electionMs;
    while (ports.clock.monotonicMs() < deadlineMs && !this.#driver.closed) {
      if (this.#driver.leader === to) return EMPTY_BYTES;
      await sleep(ports.clock, POLL_MS);
    }
    throw new AlthingError(
      "TIMEOUT",
      `Cannot move the leadership to node ${to}: it did not take over in time; check which node leads now`,
    );
  }

  /** A leader that shuts down transfers leadership first, so that the group need not wait for an election timeout. */
  async handOver(except: readonly NodeId[] = []): Promise<boolean> {
    const { configuration, peers } = this.#driver.core.status();
    const successors = incomingVoters(configuration).filter(
      (id) => mayLead(configuration, id) && id !== this.#driver.nodeId && this.#driver.settings.peers.isConnected(id),
    );
    const matches = new Map(peers.map((p) => [p.peer, p.match]));
    successors.sort((a, b) => (matches.get(b) ?? 0) - (matches.get(a) ?? 0));
    const successor = successors.find((id) => !except.includes(id));
    if (successor !== undefined) await this.transfer(successor).catch(ignoreOperatingError);
    return successor !== undefined;
  }

  #checksum(configuration: Configuration): number {
    return this.#driver.ports.kernels.crc32(encodeConfiguration(configuration));
  }
}

/** A canonical string: equal for equal sets of members. */
function membersText(members: readonly Member[]): string {
  return encodeConfiguration({ members: [...members].sort((a, b) => a.id - b.id), outgoing: [] }).join();
}

function sameQuorums(actual: QuorumSpec = { type: "majority" }, requested: QuorumSpec): boolean {
  return formatQuorums(actual) === formatQuorums(requested);
}
