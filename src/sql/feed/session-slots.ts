/**
 * The replication slots of a database, as one session uses them. A slot is a subscriber in the catalog, and a change
 * log whose acknowledged position is the slot's.
 * Source  PostgreSQL's documentation, section 49.2.2; design/sql.md#the-change-feed.
 *
 * feed/one-consumer. A session reads or drops a slot only while it holds the slot's advisory lock. So the slot of a
 *     dead node becomes free a few seconds later.
 * feed/replication-role. Only a role with REPLICATION, or an administrator of the database, uses its slots.
 * feed/own-acknowledgements. Acknowledging discards changes, so a read-only token may do so only in its user's slots.
 * feed/consistent-point. A new slot has exactly the transactions that its snapshot does not include.
 */
import { isWithinShare } from "../../base/ledger.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { endOfCommit } from "../../database/changes/log-rows.ts";
import { newSnapshot } from "../../database/held-snapshot.ts";
import { encodeTuple } from "../../keyspace/tuple.ts";
import { sleep } from "../../ports/clock.ts";
import type { Subscriber } from "../catalog/publication.ts";
import { slotsOf } from "../catalog/publications.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { type AdvisoryLock, SLOT_LOCKS } from "../services/advisory-locks.ts";
import { SqlError } from "../sql-error.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { addSubscriber, changeOwnSubscribers, changeSubscribers, removeSlot } from "./subscribers.ts";

export const PLUGIN = "pgoutput";
/** A client that reconnects may arrive before its previous session has released the slot. */
const BUSY_ATTEMPTS = 4;
const BUSY_DELAY_MS = 150;

export const slotLock = ({ oid }: Subscriber): AdvisoryLock => ({ key: `${SLOT_LOCKS}${oid}`, isShared: false });

const sessions = new WeakMap<SessionContext, SessionSlots>();

export function slotsOfSession(session: SessionContext): SessionSlots {
  return sessions.getOrInsertComputed(session, () => new SessionSlots(session));
}

/** Drops the temporary slots of a session that is closing. Never fails. */
export const dropTemporarySlots = (session: SessionContext): Promise<void> | undefined =>
  sessions.get(session)?.close();

export class SessionSlots {
  readonly #session: SessionContext;
  #temporary: readonly Subscriber[] = [];

  constructor(session: SessionContext) {
    this.#session = session;
  }

  /** feed/replication-role. Fails with 42501. */
  authorize(): void {
    const { roles, database } = this.#session;
    roles.requireClass("read", database.name);
    const { role, isSuperuser, ownsAll } = roles.authority;
    if (role.isReplication && !isSuperuser) return;
    if (ownsAll) return roles.requireClass("ddl", database.name); // a guest is a superuser, whatever it may do
    throw new SqlError("42501", "must be superuser or replication role to use replication slots", {
      hint: `A superuser can run: ALTER ROLE "${roles.user}" REPLICATION`,
    });
  }

  /** Fails with 42501 or 42704. */
  async find(name: string, acknowledges = false): Promise<Subscriber> {
    this.authorize();
    const slot = (await this.#all()).find((it) => it.name === name);
    if (slot === undefined) throw missingSlot(name);
    const { permissions, database, budget } = this.#session;
    // feed/own-acknowledgements
    if (acknowledges && slot.creator !== budget.account && permissions?.isWithinToken("write", database.name) === false)
      throw new SqlError("42501", `permission denied to advance replication slot "${name}" with a read-only token`, {
        hint: "Use a slot that this user has created, or a token that includes the permission write.",
      });
    return slot;
  }

  async #all(): Promise<readonly Subscriber[]> {
    const { services, database } = this.#session;
    return slotsOf(await services.store.current(database.oid));
  }

  /** Returns the snapshot of feed/consistent-point. */
  async create(name: string, plugin: string, isTemporarySlot: boolean): Promise<Timestamp> {
    const session = this.#session;
    const { changeLogs, transactions } = session.services;
    await session.roles.refresh(); // access/current-before-changing
    session.check();
    this.authorize();
    checkName(name);
    if (plugin !== PLUGIN)
      throw new SqlError("58P01", `output plugin "${plugin}" does not exist`, { hint: `Use ${PLUGIN}.` });
    this.#checkMayChange("create");
    await this.#dropAbandoned();
    const bytesMax = 1024 * session.settings.number("max_slot_wal_keep_size");
    const slot = await changeOwnSubscribers(session, (change) => {
      const slots = slotsOf(change.catalog);
      if (slots.some((it) => it.name === name))
        throw new SqlError("42710", `replication slot "${name}" already exists`);
      const creator = session.budget.account;
      const held = slots.filter((it) => it.creator === creator).length;
      const max = session.settings.number("max_replication_slots");
      if (!isWithinShare(held + 1, slots.length + 1, max))
        throw new SqlError("53400", "all replication slots are in use", {
          detail: `User ${creator} holds ${held} slots, and more would exceed its share of the database's ${max}.`,
          hint: "Drop one with pg_drop_replication_slot.",
        });
      const { log, rows } = changeLogs.creationRows(
        { kind: "slot", name: `${session.database.name}/${name}` },
        bytesMax,
      );
      for (const [key, value] of rows) change.statement.add(encodeTuple(key), value);
      return addSubscriber(change, { name, log, isTemporarySlot, creator });
    });
    if (isTemporarySlot) {
      this.#temporary = [...this.#temporary, slot];
      await this.acquire(slot);
    }
    const at = await newSnapshot(transactions);
    await changeLogs.advance(slot.log, endOfCommit(at)); // feed/consistent-point
    return at;
  }

  /** The catalog changes in another transaction, which would wait forever for the locks of this one. */
  #checkMayChange(verb: "create" | "drop"): void {
    const { block, permissions, database } = this.#session;
    if (permissions?.isWithinToken("write", database.name) === false)
      throw new SqlError("42501", `permission denied to ${verb} a replication slot with a read-only token`);
    if (block === undefined) return;
    const { draft, lockedTables, explicitLocks } = block.state;
    const hasWritten = block.transaction.hasWritten || lockedTables.size > 0 || explicitLocks !== undefined;
    if (draft !== undefined || (verb === "create" && hasWritten))
      throw new SqlError("25001", `cannot ${verb} logical replication slot in transaction that has performed writes`);
  }

  /** Drops the temporary slots of nodes that have crashed. One that is being created has not been acknowledged yet. */
  async #dropAbandoned(): Promise<void> {
    const { advisoryLocks, services } = this.#session;
    for (const slot of await this.#all()) {
      if (slot.isTemporarySlot !== true || this.#temporary.some(({ oid }) => oid === slot.oid)) continue;
      if ((await services.changeLogs.status(slot.log))?.acknowledged.at === 0) continue;
      if (await advisoryLocks.acquire(slotLock(slot), false, undefined)) await this.#dropAcquired(slot);
    }
  }

  async drop(name: string, waits: boolean): Promise<void> {
    const slot = await this.find(name);
    this.#checkMayChange("drop");
    await this.acquire(slot, waits);
    await this.#dropAcquired(slot);
    if (this.#temporary.some(({ oid }) => oid === slot.oid)) this.release(slot);
    this.#temporary = this.#temporary.filter(({ oid }) => oid !== slot.oid);
  }

  /** For DISCARD ALL, which releases the locks that show these slots to be in use. */
  async dropTemporary(): Promise<void> {
    for (const slot of this.#temporary) {
      await this.#dropAcquired(slot);
      this.#temporary = this.#temporary.filter(({ oid }) => oid !== slot.oid);
    }
  }

  async #dropAcquired(slot: Subscriber): Promise<void> {
    try {
      await changeOwnSubscribers(this.#session, (change) => removeSlot(change, slot));
    } finally {
      this.release(slot);
    }
  }

  /** feed/one-consumer. Reentrant. Fails with 55006. */
  async acquire(slot: Subscriber, waits = false): Promise<void> {
    const { advisoryLocks, services } = this.#session;
    for (let attempt = 1; !(await advisoryLocks.acquire(slotLock(slot), waits, undefined)); attempt++) {
      if (attempt === BUSY_ATTEMPTS) {
        const holder = await advisoryLocks.holderOf(slotLock(slot));
        throw new SqlError("55006", `replication slot "${slot.name}" is active for PID ${holder ?? 0}`);
      }
      await sleep(services.clock, BUSY_DELAY_MS);
    }
  }

  release(slot: Subscriber): void {
    this.#session.advisoryLocks.release(slotLock(slot));
  }

  async close(): Promise<void> {
    const { services, database } = this.#session;
    const slots = this.#temporary;
    if (slots.length === 0) return;
    const begin = (): SqlTransaction =>
      new SqlTransaction(services.transactions, { level: "read-committed", lockTimeoutMs: 5_000 });
    // After a failure they count as abandoned.
    await changeSubscribers(services, database.oid, begin, (change) => {
      for (const slot of slots) removeSlot(change, slot);
    }).catch(() => undefined);
  }
}

export const missingSlot = (name: string): SqlError =>
  new SqlError("42704", `replication slot "${name}" does not exist`);

function checkName(name: string): void {
  if (/^[a-z\d_]{1,63}$/.test(name)) return;
  const problem = name === "" ? "is too short" : name.length > 63 ? "is too long" : "contains invalid character";
  throw new SqlError("42602", `replication slot name "${name.slice(0, 100)}" ${problem}`, {
    hint: "Replication slot names may only contain lower case letters, numbers, and the underscore character.",
  });
}
