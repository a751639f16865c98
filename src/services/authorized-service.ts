/**
 * The permissions that a client needs for the steps of a transaction, checked on the encoded keys.
 *
 * keyspace-access/every-key. Each key and range is checked before its step or commit reaches the gateway. A lock needs
 *     the permission to write, because it blocks writers. A write that depends on whether the key exists also needs the
 *     permission to read.
 * keyspace-access/application-rows. A permission on the keyspace covers no reserved row (`database/reserved-rows.ts`).
 */

import type { Authorizer } from "../access/authorizer.ts";
import { type ActionOn, accountOf, type Principal } from "../access/principal.ts";
import type { Account } from "../base/ledger.ts";
import type { TransactionCall } from "../database/remote/call-wire.ts";
import type { TransactionOwner } from "../database/remote/open-transactions.ts";
import { NO_KEYS, SERVICE_ROWS, SQL_ROWS } from "../database/reserved-rows.ts";
import { containsKey, containsRange, type KeyRange, rangesOverlap, singleKeyRange } from "../keyspace/key-range.ts";
import type {
  PlainTransaction,
  PlainTransactionOptions,
  TransactionService,
  TransactionStep,
  WriteStatement,
} from "../txn/transaction-service.ts";
import { requireSystemRows } from "./system-rows.ts";

type KeyAction = ActionOn<"keyspace">;

const OPERATION = "execute the transaction";

/**
 * Each method throws ACCESS_DENIED or UNAUTHENTICATED. `checkRows` rejects the rows of files and SQL in addition,
 * except for scans that `table-access.ts` allows.
 */
export class KeyspaceAccess implements TransactionOwner {
  readonly #access: Authorizer;
  readonly #principal: Principal;
  /** The saga namespace that the current check has last allowed. A worker's batch has thousands of keys in it. */
  #granted: { readonly action: KeyAction; readonly range: KeyRange } | undefined;

  constructor(access: Authorizer, principal: Principal) {
    this.#access = access;
    this.#principal = principal;
  }

  get name(): string {
    return this.#access.sessionOwnerOf(this.#principal);
  }

  get account(): Account {
    return accountOf(this.#principal);
  }

  watch(onRevoked: () => void): () => void {
    return this.#access.watchAll(this.#principal, onRevoked);
  }

  checkCall({ action, options }: TransactionCall): void {
    this.#checkOptions(options);
    if (action.type === "watch") for (const { key } of action.keys) this.#checkKey("read", key);
    if ("writes" in action) this.#checkWrites(action.writes);
    if ("step" in action) this.#checkStep(action.step);
  }

  /** A view of the service in which every transaction is checked. It has none of the optional methods. */
  restrict(service: TransactionService): TransactionService {
    const begin = (options: PlainTransactionOptions): PlainTransaction => {
      this.#checkOptions(options);
      const plain = service.begin(options, this.account);
      const checked = (check: () => void): void => {
        try {
          check();
        } catch (error) {
          plain.abort(); // the buffered writes are lost, so the transaction cannot continue
          throw error;
        }
      };
      return {
        run: async (writes, step) => {
          checked(() => {
            this.#checkWrites(writes);
            this.#checkStep(step);
          });
          return await plain.run(writes, step);
        },
        commit: async (writes) => {
          checked(() => this.#checkWrites(writes));
          return await plain.commit(writes);
        },
        abort: () => plain.abort(),
      };
    };
    return { limits: service.limits, begin };
  }

  #checkOptions({ readBefore }: PlainTransactionOptions): void {
    this.#granted = undefined;
    for (const key of readBefore?.keys ?? []) this.#checkKey("read", key);
  }

  /** keyspace-access/every-key */
  #checkStep(step: TransactionStep): void {
    switch (step.type) {
      case "read":
        for (const key of step.keys) this.#checkKey("read", key);
        if (step.lock !== undefined) for (const key of step.keys) this.#checkKey("write", key);
        return;
      case "scan":
        this.#checkRange("read", step.range);
        if (step.lock !== undefined) this.#checkRange("write", step.range);
        return;
      case "lock":
        for (const key of step.keys) this.#checkKey("write", key);
        return;
      case "write":
        return this.#checkWrites(step.writes);
      case "savepoint":
      case "release":
      case "roll-back-to":
        return;
      case "compute":
      case "ingest":
      case "lease":
      case "lock-rows":
      case "locked-read":
      case "scan-ranges":
      case "undo-writes":
        throw this.#access.denial(this.#principal, OPERATION, `only a node may execute the step ${step.type}`);
    }
  }

  #checkWrites(writes: readonly WriteStatement[]): void {
    this.#granted = undefined;
    for (const { key, ifAbsent } of writes) {
      this.#checkKey("write", key);
      if (ifAbsent === true) this.#checkKey("read", key);
    }
  }

  #checkKey(action: KeyAction, key: Uint8Array): void {
    if (key.length === 1 && containsKey(NO_KEYS, key) && action === "read") return;
    if (!containsKey(SERVICE_ROWS, key))
      this.#access.require(this.#principal, action, { type: "keyspace", key }, OPERATION);
    else if (this.#granted?.action !== action || !containsKey(this.#granted.range, key)) {
      const range = requireSystemRows(this.#access, this.#principal, action, {
        range: singleKeyRange(key),
        isKey: true,
      });
      this.#granted = range && { action, range };
    }
  }

  /** keyspace-access/application-rows */
  #checkRange(action: KeyAction, range: KeyRange): void {
    const [access, principal] = [this.#access, this.#principal];
    if (containsRange(NO_KEYS, range) || containsRange(SQL_ROWS, range)) return;
    if (rangesOverlap(SERVICE_ROWS, range)) requireSystemRows(access, principal, action, { range, isKey: false });
    if (!containsRange(SERVICE_ROWS, range))
      access.require(principal, action, { type: "keyspace", ...range }, OPERATION);
  }
}
