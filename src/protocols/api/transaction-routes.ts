/**
 * Interactive transactions of the JSON API, which span several requests: begin, run, commit, roll back. A transaction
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
import { KeyspaceAccess } from "../../services/authorized-service.ts";
import type { IsolationLevel, TransactionService } from "../../txn/transaction-service.ts";
import { none, parseRequest } from "./fields.ts";
import type { ApiCall, ApiRoute, JsonObject } from "./route.ts";
import { StatementRunner } from "./statement-runner.ts";
import { type ApiStatement, beginRequest, commitRequest, stepRequest } from "./transaction-requests.ts";

/** An error is the one that the commit failed with. */
type Outcome = "committed" | "rolled-back" | AlthingError;

class JsonTransaction implements OpenTransaction<Outcome> {
  readonly calls: TransactionCalls;
  readonly runner: StatementRunner;
  /** txn-api/idempotent-commit: the commit in progress. */
  committing: Promise<JsonObject> | undefined;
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

export class TransactionRoutes {
  readonly #service: TransactionService;
  readonly #transactions: ProtocolTransactions<JsonTransaction, Outcome>;
  readonly #idleMs: number;
  readonly #access: Authorizer;

  constructor(service: TransactionService, transactions: OpenTransactions, access: Authorizer, memory: Resource) {
    this.#access = access;
    this.#service = service;
    this.#transactions = transactions.addProtocol(memory);
    this.#idleMs = transactions.idleMs;
  }

  routes(): readonly ApiRoute[] {
    const route = (path: string, handle: ApiRoute["handle"]): ApiRoute => ({
      method: "POST",
      path: `transactions/${path}`,
      rule: "handler",
      carriesData: true,
      handle,
    });
    return [
      route("begin", async (call) => this.#begin(call)),
      route("{}/run", (call) => this.#run(call)),
      route("{}/commit", (call) => this.#commit(call)),
      route("{}/rollback", (call) => this.#rollBack(call)),
    ];
  }

  #begin({ input, principal }: ApiCall): JsonObject {
    const { isolation = "serializable", idleMs = this.#idleMs } = parseRequest(beginRequest, input, "begin");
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

  #handleOf({ names, principal }: ApiCall): string {
    return ownedHandle(new KeyspaceAccess(this.#access, principal), names[0] ?? "");
  }

  async #run(call: ApiCall): Promise<JsonObject> {
    const { input } = call;
    const { statements } = parseRequest(stepRequest, input, "run the statements");
    const handle = this.#handleOf(call);
    return await this.#transactions.use(handle, async ({ runner, calls }) => {
      try {
        return { results: await this.#runStatements(handle, runner, statements, call) };
      } finally {
        this.#transactions.hold(handle, bufferedBytes(calls.writtenBytes, calls.limits));
      }
    });
  }

  async #commit(call: ApiCall): Promise<JsonObject> {
    const { input } = call;
    const handle = this.#handleOf(call);
    const { statements = [] } = parseRequest(commitRequest, input, "commit");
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
  ): Promise<JsonObject> {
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

  async #rollBack(call: ApiCall): Promise<JsonObject> {
    const { input } = call;
    const handle = this.#handleOf(call);
    parseRequest(none, input, "roll back");
    const outcome = this.#transactions.outcomeOf(handle);
    if (outcome === "committed" || hasCode(outcome, "OUTCOME_UNKNOWN")) {
      const reason = outcome === "committed" ? "it was committed" : "its commit was sent, and the outcome is unknown";
      throw new AlthingError("CONFLICT", `Cannot roll back the transaction: ${reason}`);
    }
    if (outcome !== undefined) return {};
    return await this.#transactions.use(handle, () => {
      this.#transactions.rollBack(handle);
      return Promise.resolve({});
    });
  }

  async #runStatements(
    handle: string,
    runner: StatementRunner,
    statements: readonly ApiStatement[],
    { memory }: ApiCall,
  ): Promise<readonly JsonObject[]> {
    try {
      return await runner.run(statements, memory);
    } catch (error) {
      if (isCoreError(error) && error.details["transaction"] === "over") this.#transactions.rollBack(handle);
      throw error;
    }
  }
}
