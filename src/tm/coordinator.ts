/**
 * The coordinator of one transaction over external resources, as a pure step machine.
 * Source  Gray 1978, section 5.8.3.3; Mohan, Lindsay & Obermarck 1986, section 3 (presumed abort, read-only votes).
 * Owns    the order of calls, and the choice between no, one and two phases.
 * Leaves  calls, retries and time to `running-transaction.ts`, and the work of a dead coordinator to `recovery.ts`.
 *
 * tm/follows-decision. (I1) A prepared branch is committed only after the decision is durable, and rolled back only if
 *     no commit decision exists or can be written. A branch that ends otherwise is recorded as heuristic.
 * tm/all-prepared. (I2) Commit is decided only when every branch has voted prepared or read-only.
 * tm/final-decision. (I3) Once the decision or a one-phase commit was sent, nothing aborts the transaction but a
 *     definite rejection. A deadline only ends the caller's wait.
 * tm/late-read-only. No branch is asked to vote before the work has ended in all of them. A read-only branch releases
 *     its locks with its vote, and an earlier release would break two-phase locking.
 */
import { assert } from "../base/assert.ts";
import type { Decision, EndState } from "./log/records.ts";
import type { Vote } from "./resource.ts";

export type CoordinatorEvent =
  | { readonly type: "enlist"; readonly branch: number; readonly onePhase: boolean }
  /** `needsRecord`: the decision must be logged even without two writers, as with an idempotency key. */
  | { readonly type: "worked"; readonly needsRecord: boolean }
  | { readonly type: "probed"; readonly readOnly: readonly number[] }
  | { readonly type: "voted"; readonly branch: number; readonly vote: Vote }
  /** The work or a call has failed, the deadline has passed, or the epoch is lost. */
  | { readonly type: "abort" }
  /** The final result of `decide` or `commit-one-phase`. */
  | { readonly type: "decided"; readonly decision: Decision | "unknown" }
  /** Without `state`: the rollback has failed, and is left to the scans. */
  | { readonly type: "finished"; readonly branch: number; readonly state: EndState | undefined }
  /** The commit keeps failing, and an operator or another manager has ended the decision in the log. */
  | { readonly type: "released"; readonly branch: number };

export type CoordinatorEffect =
  | { readonly type: "probe" | "decide"; readonly branches: readonly number[] }
  | { readonly type: "prepare" | "commit-one-phase" | "commit" | "rollback"; readonly branch: number }
  /** The outcome is final. It precedes the calls of the second phase. */
  | { readonly type: "conclude"; readonly decision: Decision }
  | { readonly type: "end"; readonly decision: Decision | "unknown"; readonly ends: ReadonlyMap<number, EndState> };

type State =
  | { readonly type: "working" | "probing" | "one-phase" | "deciding" | "ended" }
  /** `last` is the only writer. It commits in one phase if all others vote read-only. */
  | { readonly type: "preparing"; readonly voting: Set<number>; readonly last: number | undefined }
  | { readonly type: "finishing"; readonly decision: Decision };

export class Coordinator {
  #state: State = { type: "working" };
  /** The branches that have not ended. */
  readonly #open = new Map<number, { readonly onePhase: boolean; isPrepared: boolean }>();
  readonly #ends = new Map<number, EndState>();
  #needsRecord = false;

  /** Whether `abort` would still take effect. */
  get isAbortable(): boolean {
    const { type } = this.#state;
    return type === "working" || type === "probing" || type === "preparing";
  }

  /** Whether all branches are prepared, and wait for the log. */
  get isDeciding(): boolean {
    return this.#state.type === "deciding";
  }

  /** The branches whose second phase has ended. */
  get ends(): ReadonlyMap<number, EndState> {
    return this.#ends;
  }

  step(event: CoordinatorEvent): readonly CoordinatorEffect[] {
    switch (event.type) {
      case "enlist":
        assert(this.#state.type === "working", "tm/late-read-only: a branch joins only during the work");
        this.#open.set(event.branch, { onePhase: event.onePhase, isPrepared: false });
        return [];
      case "worked":
        return this.#worked(event.needsRecord);
      case "probed":
        return this.#state.type === "probing" ? this.#chooseProtocol(event.readOnly) : [];
      case "voted":
        return this.#voted(event.branch, event.vote);
      case "abort":
        return this.isAbortable ? this.#finish("abort") : [];
      case "decided":
        return this.#decided(event.decision);
      case "finished":
        return this.#finished(event.branch, event.state);
      case "released":
        return this.#finished(event.branch, "released");
    }
  }

  #worked(needsRecord: boolean): readonly CoordinatorEffect[] {
    if (this.#state.type !== "working") return [];
    this.#needsRecord = needsRecord;
    const branches = [...this.#open.keys()];
    if (needsRecord || ![...this.#open.values()].some(({ onePhase }) => onePhase)) return this.#prepare(branches);
    if (branches.length === 1) return this.#chooseProtocol([]);
    this.#state = { type: "probing" };
    return [{ type: "probe", branches }];
  }

  #chooseProtocol(readOnly: readonly number[]): readonly CoordinatorEffect[] {
    const branches = [...this.#open.keys()];
    const [writer, second] = branches.filter((branch) => !readOnly.includes(branch));
    const isOnePhase = writer !== undefined && second === undefined && this.#open.get(writer)?.onePhase === true;
    return isOnePhase ? this.#prepare(readOnly, writer) : this.#prepare(branches);
  }

  #prepare(branches: readonly number[], last?: number): readonly CoordinatorEffect[] {
    this.#state = { type: "preparing", voting: new Set(branches), last };
    return branches.length === 0 ? this.#allVoted(last) : branches.map((branch) => ({ type: "prepare", branch }));
  }

  #voted(branch: number, vote: Vote): readonly CoordinatorEffect[] {
    const state = this.#state;
    const open = this.#open.get(branch);
    if (state.type !== "preparing" || open === undefined || !state.voting.delete(branch)) return [];
    if (vote === "read-only") this.#open.delete(branch);
    else open.isPrepared = true;
    return state.voting.size > 0 ? [] : this.#allVoted(state.last);
  }

  #allVoted(last: number | undefined): readonly CoordinatorEffect[] {
    if (last !== undefined) {
      if (this.#open.size > 1) return this.#prepare([last]); // another branch has written after all
      this.#state = { type: "one-phase" };
      return [{ type: "commit-one-phase", branch: last }];
    }
    if (this.#open.size === 0 && !this.#needsRecord) return this.#finish("commit");
    const isPrepared = [...this.#open.values()].every((open) => open.isPrepared);
    assert(isPrepared, "tm/all-prepared: every branch has voted");
    this.#state = { type: "deciding" };
    return [{ type: "decide", branches: [...this.#open.keys()] }];
  }

  #decided(decision: Decision | "unknown"): readonly CoordinatorEffect[] {
    const { type } = this.#state;
    assert(type === "deciding" || type === "one-phase", "tm/final-decision: a transaction is decided once", { type });
    if (decision === "unknown") return this.#end(decision); // tm/no-guess: the branches stay as they are
    if (type === "one-phase") this.#open.clear();
    return this.#finish(decision);
  }

  #finish(decision: Decision): readonly CoordinatorEffect[] {
    const isLogged = this.#state.type === "deciding";
    assert(decision === "abort" || isLogged || this.#open.size === 0, "tm/follows-decision: commit is logged first");
    this.#state = { type: "finishing", decision };
    const type = decision === "commit" ? "commit" : "rollback";
    const calls = [...this.#open.keys()].map((branch) => ({ type, branch }) as const);
    return [{ type: "conclude", decision }, ...(calls.length > 0 ? calls : this.#end(decision))];
  }

  #finished(branch: number, end: EndState | "released" | undefined): readonly CoordinatorEffect[] {
    const state = this.#state;
    assert(state.type === "finishing" && this.#open.delete(branch), "a branch finishes once, in the second phase");
    assert(end !== undefined || state.decision === "abort", "tm/follows-decision: a commit is never given up");
    if (end !== undefined && end !== "released") this.#ends.set(branch, end);
    return this.#open.size > 0 ? [] : this.#end(state.decision);
  }

  #end(decision: Decision | "unknown"): readonly CoordinatorEffect[] {
    this.#state = { type: "ended" };
    return [{ type: "end", decision, ends: this.#ends }];
  }
}
