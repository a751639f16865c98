/**
 * The transactions of the JSON API. An interactive one spans several requests: begin, run, commit, roll back. It
 * stays on the node where it began.
 * Leaves  handles, the limit and the idle timeout to `database/remote/open-transactions.ts`, statements to
 *         `statement-runner.ts`.
 * Source  RFC 9110, section 9.2.2 (a client automatically retries only idempotent requests).
 *
 * txn-api/idempotent-commit. Commit is idempotent: a retry returns the outcome of the first attempt, so a client whose
 *     connection broke can send it again. For a handle that the node does not know, the outcome is unknown: the node
 *     may have restarted, or forgotten the transaction, after the first attempt committed.
 */

import { randomBytes } from "node:crypto";
import type { Authorizer } from "../../access/authorizer.ts";
import type { ResponseOf } from "../../api/route.ts";
import type { transactionRoutes } from "../../api/transactions.ts";
import { type ApiStatement, type ResultJson } from "../../api/transactions.ts";
import { AlthingError, hasCode, isCoreError } from "../../base/errors.ts";
import type { Resource } from "../../base/ledger.ts";
import {
  bufferedBytes,
  type OpenTransaction,
  type OpenTransactions,
  ownedHandle,
  type ProtocolTransactions,
} from "../../database/remote/open-transactions.ts";
import { TransactionCalls } from "../../database/transaction-calls.ts";
import { TransactionRunner } from "../../database/transaction-runner.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { KeyspaceAccess } from "../../services/authorized-service.ts";
import type { IsolationLevel, TransactionService } from "../../txn/transaction-service.ts";
import type { ApiCall, CallOf, Handlers } from "./route.ts";
import { StatementRunner } from "./statement-runner.ts";

type Call<Name extends keyof typeof transactionRoutes> = CallOf<(typeof transactionRoutes)[Name]>;
type Results = ResponseOf<typeof transactionRoutes.run>;

/** An error is the one that the commit failed with. */
type Outcome = "committed" | "rolled-back" | AlthingError;

class JsonTransaction implements OpenTransaction<Outcome> {
  readonly calls: TransactionCalls;
  readonly runner: StatementRunner;
  /** txn-api/idempotent-commit: the commit in progress. */
  committing: Promise<Results> | undefined;
  /** The owner has lost a permission (open-txn/owned). */
  isRevoked = false;
  onEnd: (() => void) | undefined;

  constructor(service: TransactionService, level: IsolationLevel) {
    this.calls = new TransactionCalls(service, { level, run: 1, readOnly: false });
    this.runner = new StatementRunner(this.calls, level);
  }

  rollBack(): Outcome {
    this.calls.abort();
    return "rolled-back";
  }
}

/** 128 random bits, so that a client cannot guess the handle of another client's transaction. */
const HANDLE_BYTES = 16;
const RUN_MS = 30_000;

export class TransactionRoutes {
  readonly #service: TransactionService;
  readonly #transactions: ProtocolTransactions<JsonTransaction, Outcome>;
  readonly #idleMs: number;
  readonly #access: Authorizer;
  readonly #ports = { clock: new NodeClock(), random: new NodeRandom() };

  constructor(service: TransactionService, transactions: OpenTransactions, access: Authorizer, memory: Resource) {
    this.#access = access;
    this.#service = service;
    this.#transactions = transactions.addProtocol(memory);
    this.#idleMs = transactions.idleMs;
  }

  /** `jobSlots`: the number of job tasks that this node runs concurrently. */
  handlers(jobSlots = 0): Handlers<typeof transactionRoutes> {
    return {
      run: (call) => this.#runWhole(call),
      begin: (call) => this.#begin(call),
      step: (call) => this.#run(call),
      commit: (call) => this.#commit(call),
      rollBack: (call) => this.#rollBack(call),
      limits: () => ({ ...this.#service.limits, jobSlots }),
    };
  }

  /** The client has seen no results, so the node retries after conflicts. */
  async #runWhole({ input, principal, signal, memory }: Call<"run">): Promise<Results> {
    const { isolation = "serializable", timeoutMs = RUN_MS, statements } = input;
    const service = new KeyspaceAccess(this.#access, principal).restrict(this.#service);
    const work = (calls: TransactionCalls): Promise<readonly ResultJson[]> =>
      new StatementRunner(calls, isolation).run(statements, memory);
    try {
      return { results: await new TransactionRunner(service, this.#ports).run(work, { isolation, timeoutMs, signal }) };
    } catch (error) {
      if (!isCoreError(error) || error.details["transaction"] === undefined) throw error;
      const { transaction: _, ...details } = error.details; // after this request there is no open transaction
      throw new AlthingError(error.code, error.message, { details, cause: error });
    }
  }

  #begin({ input, principal }: Call<"begin">): ResponseOf<typeof transactionRoutes.begin> {
    const { isolation = "serializable", idleMs = this.#idleMs } = input;
    const handle = randomBytes(HANDLE_BYTES).toString("base64url");
    const owner = new KeyspaceAccess(this.#access, principal);
    const name = ownedHandle(owner, handle);
    const begin = (): JsonTransaction => new JsonTransaction(owner.restrict(this.#service), isolation);
    const transaction = this.#transactions.begin(name, begin, { account: owner.account, idleMs });
    transaction.onEnd = owner.watch(() => {
      transaction.isRevoked = true;
      if (transaction.committing === undefined) this.#transactions.rollBack(name); // a commit may already have happened
    });
    return { handle, idleMs };
  }

  #handleOf({ names, principal }: Call<"step" | "commit" | "rollBack">): string {
    return ownedHandle(new KeyspaceAccess(this.#access, principal), names.handle);
  }

  async #run(call: Call<"step">): Promise<Results> {
    const { statements } = call.input;
    const handle = this.#handleOf(call);
    return await this.#transactions.use(handle, async ({ runner, calls }) => {
      try {
        return { results: await this.#runStatements(handle, runner, statements, call) };
      } finally {
        this.#transactions.hold(handle, bufferedBytes(calls.writtenBytes, calls.limits));
      }
    });
  }

  async #commit(call: Call<"commit">): Promise<Results> {
    const handle = this.#handleOf(call);
    const { statements = [] } = call.input;
    const outcome = this.#transactions.outcomeOf(handle); // txn-api/idempotent-commit
    if (outcome === "committed") return { results: [] };
    if (isCoreError(outcome)) throw outcome;
    const open = this.#transactions.get(handle);
    if (open === undefined && outcome === undefined) {
      const reason = "this node has restarted, has forgotten it, or is not the node where it began";
      const next = "This request changed nothing; if you sent a commit before, read the keys before you retry";
      throw new AlthingError("OUTCOME_UNKNOWN", `Cannot tell whether the transaction committed: ${reason}. ${next}`, {
        details: { reason: "unknown-handle" },
      });
    }
    if (open?.committing !== undefined) return await open.committing;
    return await this.#transactions.use(handle, (transaction) => {
      transaction.committing = this.#commitOpen(handle, transaction, statements, call);
      return transaction.committing;
    });
  }

  async #commitOpen(
    handle: string,
    transaction: JsonTransaction,
    statements: readonly ApiStatement[],
    call: ApiCall,
  ): Promise<Results> {
    try {
      const results = await this.#runStatements(handle, transaction.runner, statements, call);
      if (transaction.isRevoked) transaction.calls.abort(); // so that the commit fails
      try {
        await transaction.calls.commit();
        this.#transactions.end(handle, "committed");
      } catch (error) {
        if (isCoreError(error)) this.#transactions.end(handle, error);
        else this.#transactions.rollBack(handle);
        throw error;
      }
      return { results };
    } finally {
      transaction.committing = undefined;
      if (transaction.isRevoked) this.#transactions.rollBack(handle);
    }
  }

  async #rollBack(call: Call<"rollBack">): Promise<void> {
    const handle = this.#handleOf(call);
    const outcome = this.#transactions.outcomeOf(handle);
    if (outcome === "committed" || hasCode(outcome, "OUTCOME_UNKNOWN")) {
      const reason = outcome === "committed" ? "it was committed" : "its commit was sent, and the outcome is unknown";
      throw new AlthingError("CONFLICT", `Cannot roll back the transaction: ${reason}`);
    }
    if (outcome !== undefined) return;
    return await this.#transactions.use(handle, () => {
      this.#transactions.rollBack(handle);
      return Promise.resolve();
    });
  }

  async #runStatements(
    handle: string,
    runner: StatementRunner,
    statements: readonly ApiStatement[],
    { memory }: ApiCall,
  ): Promise<readonly ResultJson[]> {
    try {
      return await runner.run(statements, memory);
    } catch (error) {
      if (isCoreError(error) && error.details["transaction"] === "over") this.#transactions.rollBack(handle);
      throw error;
    }
  }
}
