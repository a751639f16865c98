/**
 * `POST /_althing/v1/calls`: the transaction calls of `althing/client`, one binary call in each request.
 * Leaves  the format to `database/remote/call-wire.ts`, the transactions to `database/remote/transaction-sessions.ts`.
 * Source  RFC 9110, section 9.3.3 (POST).
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import type { Principal } from "../../access/principal.ts";
import { BytesError } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Limits } from "../../config/limits.ts";
import { CALLS_PATH } from "../../database/remote/api-path.ts";
import { decodeCall, encodeCallResponse, type TransactionCall } from "../../database/remote/call-wire.ts";
import type { OpenTransactions } from "../../database/remote/open-transactions.ts";
import { TransactionSessions } from "../../database/remote/transaction-sessions.ts";
import type { Observer } from "../../ports/observer.ts";
import { KeyspaceAccess } from "../../services/authorized-service.ts";
import type { TableAccess } from "../../services/table-access.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { ClientBudget } from "../client-budget.ts";
import { apiFailure, respondFailure } from "../http/api-error.ts";
import type { HttpAccess } from "../http/http-access.ts";
import { longPolls, respondBytes } from "../http/respond.ts";
import { ResponseMemory } from "../http/response-memory.ts";
import { verified } from "./api.ts";
import { receiveApiBody } from "./api-body.ts";

export interface ClientCallsOptions {
  readonly service: TransactionService;
  readonly transactions: OpenTransactions;
  readonly limits: Pick<Limits, "transactionBytesMax">;
  readonly budget: ClientBudget;
  readonly observer: Observer;
  readonly http: HttpAccess;
  readonly tables: TableAccess;
}

/** Allowance for the parts of a call that are not written data: lengths and read-only statements. */
const CALL_BYTES = 4 * 1024 * 1024;

export class ClientCalls {
  readonly #options: ClientCallsOptions;
  readonly #sessions: TransactionSessions;

  constructor(options: ClientCallsOptions) {
    this.#options = options;
    this.#sessions = new TransactionSessions(options.service, options.transactions, options.budget.running);
  }

  close(): void {
    this.#sessions.close();
  }

  /** False: the request is not a transaction call. */
  serve(request: IncomingMessage, response: ServerResponse): boolean {
    if (request.method !== "POST" || request.url !== CALLS_PATH) return false;
    const { limits, budget, http } = this.#options;
    const bytesMax = limits.transactionBytesMax + CALL_BYTES;
    http.authorize(request, "handler", "execute the call").then(
      (principal) => {
        const respond = (bytes: () => Uint8Array): void => void this.#respond(principal, bytes, response);
        receiveApiBody(response, { bytesMax, budget, principal, what: "call" }, respond);
      },
      (error: unknown) => {
        request.resume();
        this.#fail(error, response);
      },
    );
    return true;
  }

  async #respond(principal: Principal, bytes: () => Uint8Array, response: ServerResponse): Promise<void> {
    const caller = new KeyspaceAccess(this.#options.http.access, principal);
    try {
      const call = callOf(verified(bytes(), response.req.headers));
      const isWatch = call.action.type === "watch";
      caller.checkCall(call);
      if (isWatch) longPolls.add(response);
      const result = await this.#sessions.respond(
        call,
        async ({ range, at }) => {
          await this.#options.tables.require(principal, range, at);
        },
        caller,
      );
      if (isWatch) caller.checkCall(call); // the permission may have been revoked during the wait
      const { unread, time } = this.#options.budget;
      const encoded = time.run(caller.account, () => encodeCallResponse(result));
      const memory = new ResponseMemory(unread, caller.account, response);
      if (call.action.type === "read" || isWatch) memory.reserve(encoded.length);
      else memory.reserveAfterEffects(encoded.length); // the client's retry gets the cached response
      respondBytes(response, encoded);
    } catch (error) {
      this.#fail(error, response);
    }
  }

  #fail(error: unknown, response: ServerResponse): void {
    respondFailure(response, apiFailure(error, CALLS_PATH, this.#options.observer));
  }
}

function callOf(body: Uint8Array): TransactionCall {
  try {
    return decodeCall(body);
  } catch (error) {
    if (!(error instanceof BytesError)) throw error;
    throw new AlthingError("REQUEST_INVALID", `Cannot read the call: ${error.message}`, { cause: error });
  }
}
