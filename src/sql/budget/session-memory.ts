/**
 * Accounts for the memory that a session retains between transactions: prepared statements and settings. Each user has
 * a share of one limit. It is separate from the statement limit, so idle sessions cannot take the memory that queries
 * need.
 */

import { Holding } from "../../base/ledger.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { Budget } from "./budget.ts";
import type { MemoryPool } from "./memory-pool.ts";
import { shareError } from "./share-error.ts";
import { LONG_VALUE_LENGTH } from "./steps.ts";

/** Ordinary settings are not charged, so SET works with a full pool. */
const FREE_SETTINGS_BYTES = 16 * 1024;

export class SessionMemory {
  readonly #pool: MemoryPool;
  readonly #held: Holding;
  #settingsBytes = 0;
  #isClosed = false;

  constructor({ pool, account }: Pick<Budget, "pool" | "account">) {
    this.#pool = pool;
    this.#held = new Holding(pool.sessions, account);
  }

  /** A negative amount frees memory. Charges nothing if it fails with 53200. */
  add(bytes: number): void {
    if (this.#isClosed) return; // a statement may finish after its session
    const held = this.#held;
    if (bytes <= 0) return held.release(Math.min(-bytes, held.used));
    if (held.tryAcquire(bytes)) return;
    this.#pool.rejections["node-memory"]++;
    throw shareError("53200", "out of memory", held.resource, held.account);
  }

  /** Records the current size of the settings. The peak stays charged, because a rollback may restore them. */
  growSettings(bytes: number): void {
    if (bytes <= Math.max(this.#settingsBytes, FREE_SETTINGS_BYTES)) return;
    this.add(bytes - this.#settingsBytes);
    this.#settingsBytes = bytes;
  }

  close(): void {
    this.#held.close();
    this.#isClosed = true;
  }
}

const OBJECT_BYTES = 48;
/** The remaining rows of a long VALUES list are stored as JSON, which is about this many times as long as their SQL. */
const PACKED_GROWTH = 20;
const treeSizes = new WeakMap<object, number>();

/** The approximate memory of a statement's parse tree, without its text, which covers the long literals. */
export function treeBytes({ node, more, text }: ParsedStatement): number {
  let bytes = treeSizes.get(node);
  if (bytes !== undefined) return bytes;
  bytes = more === undefined ? 0 : text.length * PACKED_GROWTH;
  // Not recursive, because the parser allows more nesting than the stack.
  for (const open: object[] = [node]; open.length > 0; bytes += OBJECT_BYTES) {
    for (const value of Object.values(open.pop() ?? {}) as readonly unknown[]) {
      if (typeof value === "string") bytes += value.length > LONG_VALUE_LENGTH ? 0 : value.length;
      else if (typeof value === "object" && value !== null) open.push(value);
    }
  }
  treeSizes.set(node, bytes);
  return bytes;
}

/** Raises the charge of a running query from `heldBytes` to that of this statement's tree and plan, and returns it. */
export function holdTree(budget: Budget, statement: ParsedStatement, heldBytes: number): number {
  const { more, text } = statement;
  const textBytes = more === undefined && text.length > LONG_VALUE_LENGTH ? text.length : 0;
  const bytes = Math.max(heldBytes, textBytes + treeBytes(statement) * (more === undefined ? 3 : 1));
  budget.hold(bytes - heldBytes);
  return bytes;
}
