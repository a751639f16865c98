/**
 * The branches of a participant, and when its handlers run. Each method is one transaction of the store.
 *
 *     absent ─call→ active ─prepare→ prepared ─commit→ committed
 *        │            │  └─prepare→ read-only
 *        └────────────┴─── rollback (also of a prepared one), or the deadline of an active one → rolled-back
 *
 * tm-participant/once. Each handler takes effect once for each call. A duplicate request gets the first response.
 * tm-participant/no-late-work. A rollback is stored even for an absent branch, and a branch that has ended accepts no
 *     call and no prepare. So a delayed request, or one of a manager that was replaced, reserves nothing.
 * tm-participant/same-calls. A branch is prepared only if it has exactly the calls that the manager knows of.
 * tm-participant/prepared-waits. A prepared branch has no deadline: only a decision ends it.
 * tm-participant/handlers-end. A handler that exceeds its timeout fails, which releases its branch and its connection.
 */
import { assert } from "../../base/assert.ts";
import { utf8 } from "../../base/bytes.ts";
import { type JsonCompatible, jsonText } from "../../database/value-codec.ts";
import type { Clock } from "../../ports/clock.ts";
import { withDeadline } from "../../ports/deadline.ts";
import type { BranchState, Vote } from "../resource.ts";
import type { Xid } from "../xid.ts";
import type { BranchStore, StoredBranch } from "./branch-store.ts";
import type { BranchStatus } from "./protocol.ts";

/** One call of an operation. Annotating `I` is an unchecked assertion: validate input that you do not trust. */
export interface BranchCall<I = unknown> {
  readonly xid: Xid;
  /** Unique for each call, and the same in all of its handlers. */
  readonly key: string;
  readonly input: I;
  /** What `call` has returned, for the later handlers. */
  readonly result?: unknown;
}

/** A call that has succeeded, for a later handler that uses its result. `R` is an unchecked assertion too. */
export interface CompletedCall<I = unknown, R = unknown> extends BranchCall<I> {
  readonly result: R;
}

/** The handlers of an operation. Their writes through `db` commit together with the state of the branch. */
export interface Operation<C> {
  /** Reserves what `commit` needs, and returns JSON or nothing. Throw `BranchRejected` for a business failure. */
  call(call: BranchCall, db: C): unknown;
  /** A last check before the vote. Throw `BranchRejected` to vote no. */
  prepare?(call: BranchCall, db: C): unknown;
  /** Makes the reservation final. It cannot reject: if it throws, it is retried until it succeeds. */
  commit?(call: BranchCall, db: C): unknown;
  /** Releases the reservation. If it throws, it is retried until it succeeds. */
  rollback?(call: BranchCall, db: C): unknown;
}

/** The operations of a participant, by name. */
export type Operations<C> = Readonly<Record<string, Operation<C>>>;

export interface CallRequest {
  readonly number: number;
  readonly operation: string;
  readonly input: JsonCompatible;
  readonly timeoutMs: number;
}

type StoredCall = {
  readonly number: number;
  readonly operation: string;
  readonly input: JsonCompatible;
  readonly result: JsonCompatible;
};

/** A request that is handled with an HTTP status other than 200. */
export class HttpRejection extends Error {
  readonly status: number;
  readonly details: JsonCompatible | undefined;

  constructor(status: number, reason: string, details?: JsonCompatible) {
    super(reason);
    this.status = status;
    this.details = details;
  }
}

/** The inputs and results of one branch. */
const CALLS_BYTES_MAX = 250_000;
const HANDLER_TIMEOUT_MS = 60_000;

type BranchClock = Pick<Clock, "wallMs" | "timer">;

export class Branches<C> {
  readonly #store: BranchStore<C>;
  readonly #operations: ReadonlyMap<string, Operation<C>>;
  readonly #clock: BranchClock;
  readonly #timeoutMs: number;

  constructor(store: BranchStore<C>, operations: Operations<C>, clock: BranchClock, timeoutMs?: number) {
    this.#timeoutMs = timeoutMs ?? HANDLER_TIMEOUT_MS;
    this.#store = store;
    this.#operations = new Map(Object.entries(operations));
    this.#clock = clock;
  }

  async call(xid: Xid, { number, operation, input, timeoutMs }: CallRequest): Promise<JsonCompatible> {
    const handlers = this.#operations.get(operation);
    if (handlers === undefined) throw new HttpRejection(400, `there is no operation ${operation.slice(0, 100)}`);
    return await this.#update<JsonCompatible>(xid, async (branch, db) => {
      // tm-participant/no-late-work
      if (branch !== undefined && branch.state !== "active")
        throw new HttpRejection(410, `the branch is ${branch.state}`);
      const calls = callsOf(branch);
      const earlier = calls.find((call) => call.number === number);
      if (earlier !== undefined) return [earlier.result]; // tm-participant/once
      const call = { xid, key: `${xid}/${number}`, input: JSON.parse(jsonText(input)) as unknown };
      const result = ((await handlers.call(call, db)) ?? null) as JsonCompatible; // `jsonText` checks it
      const text = jsonText([...calls, { number, operation, input, result }]);
      if (utf8(text).length > CALLS_BYTES_MAX)
        throw new HttpRejection(413, `the inputs and results of a branch have at most ${CALLS_BYTES_MAX} bytes`);
      return [result, { state: "active", atMs: branch?.atMs ?? this.#clock.wallMs() + timeoutMs, calls: text }];
    });
  }

  async prepare(xid: Xid, numbers: readonly number[]): Promise<Vote> {
    return await this.#update<Vote>(xid, async (branch, db) => {
      const state = branch?.state ?? "absent";
      if (state === "prepared" || state === "read-only") return [state];
      if (state !== "active") throw new HttpRejection(410, `the branch is ${state}`);
      const calls = callsOf(branch);
      // tm-participant/same-calls
      if (calls.map(({ number }) => number).join() !== numbers.join())
        throw new HttpRejection(410, "the branch does not have the calls that the manager has made");
      await this.#apply("prepare", xid, calls, db);
      const handlers = calls.map(({ operation }) => this.#operation(operation));
      if (handlers.every((one) => one.commit === undefined && one.rollback === undefined))
        return ["read-only", this.#stored("read-only")];
      return ["prepared", this.#stored("prepared", branch?.calls)];
    });
  }

  async commit(xid: Xid): Promise<BranchState> {
    return await this.#update<BranchState>(xid, async (branch, db) => {
      // It was purged, or lost with a restore of the store
      if (branch === undefined) return ["unknown"];
      // The store has lost the vote, and perhaps calls
      if (branch.state === "active") return await this.#rollBack(xid, branch, db);
      if (branch.state !== "prepared") return [branch.state === "rolled-back" ? "rolled-back" : "committed"];
      await this.#apply("commit", xid, callsOf(branch), db);
      return ["committed", this.#stored("committed")];
    });
  }

  async rollback(xid: Xid): Promise<BranchState> {
    return await this.#update<BranchState>(xid, async (branch, db) => {
      if (branch === undefined) return ["rolled-back", this.#stored("rolled-back")]; // tm-participant/no-late-work
      if (branch.state === "active" || branch.state === "prepared") return await this.#rollBack(xid, branch, db);
      return [branch.state === "committed" ? "committed" : "rolled-back"];
    });
  }

  /** Rolls back an expired branch, unless it was prepared meanwhile (tm-participant/prepared-waits). */
  async expire(xid: Xid): Promise<void> {
    await this.#update<BranchState>(xid, async (branch, db) =>
      branch?.state === "active" ? await this.#rollBack(xid, branch, db) : ["unknown"],
    );
  }

  async status(xid: Xid): Promise<BranchStatus> {
    return await this.#update<BranchStatus>(xid, (branch) => Promise.resolve([branch?.state ?? "absent"]));
  }

  async #rollBack(xid: Xid, branch: StoredBranch, db: C): Promise<readonly [BranchState, StoredBranch]> {
    await this.#apply("rollback", xid, callsOf(branch).toReversed(), db);
    return ["rolled-back", this.#stored("rolled-back")];
  }

  async #apply(
    handler: "prepare" | "commit" | "rollback",
    xid: Xid,
    calls: readonly StoredCall[],
    db: C,
  ): Promise<void> {
    for (const { number, operation, input, result } of calls)
      await this.#operation(operation)[handler]?.({ xid, key: `${xid}/${number}`, input, result }, db);
  }

  #operation(name: string): Operation<C> {
    const operation = this.#operations.get(name);
    if (operation === undefined) throw new Error(`Cannot finish a branch: its operation ${name} no longer exists`);
    return operation;
  }

  #stored(state: StoredBranch["state"], calls = "[]"): StoredBranch {
    return { state, atMs: this.#clock.wallMs(), calls };
  }

  async #update<T>(
    xid: Xid,
    change: (branch: StoredBranch | undefined, db: C) => Promise<readonly [response: T, branch?: StoredBranch]>,
  ): Promise<T> {
    let response: T | undefined;
    const run = async (before: StoredBranch | undefined, db: C): Promise<StoredBranch | undefined> => {
      const options = { timeoutMs: this.#timeoutMs }; // tm-participant/handlers-end
      const [value, after] = await withDeadline(this.#clock, `run a handler of ${xid}`, options, () =>
        change(before, db),
      );
      const isOpen = before === undefined || before.state === "active" || before.state === "prepared";
      assert(isOpen || after === undefined, "tm-participant/once: a branch that has ended does not change", { xid });
      response = value;
      return after;
    };
    await this.#store.update(xid, run, this.#timeoutMs);
    return response as T; // the store has called `change`
  }
}

const callsOf = (branch: StoredBranch | undefined): readonly StoredCall[] =>
  branch === undefined ? [] : (JSON.parse(branch.calls) as readonly StoredCall[]); // written by `call`
