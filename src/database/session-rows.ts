/**
 * Liveness sessions as rows of the database.
 * Leaves  all timing to `liveness.ts`.
 *
 *     [...prefix, id]                 the session and its data, as JSON. It never changes
 *     [...prefix, id, "heartbeat"]    the number of its last heartbeat. Absent: 0
 *
 * The heartbeat has its own row, so that it does not conflict with fenced transactions. Each subsystem has its own
 * prefix, so its sessions have the same write permissions as its other rows (`reserved-rows.ts`).
 *
 * liveness/fenced-write. A transaction that calls `fence` is serialized before the end of the session, or fails.
 * liveness/no-revival. A heartbeat never restores a session that has ended.
 * liveness/heartbeat-wins. A heartbeat that commits before an observer ends the session keeps the session alive.
 *
 * Example for the fence: A reads its session row and is suspended. B deletes that row and takes over. A resumes and
 * commits. The commit conflicts with B's deletion, and the retry fails with SESSION_EXPIRED.
 */
import { utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import type { Tuple } from "../keyspace/tuple.ts";
import type { Database } from "./database.ts";
import type { Key } from "./database-key.ts";
import type { DatabaseTransaction, Reader } from "./database-transaction.ts";
import { retryIdempotent } from "./retry-idempotent.ts";
import { jsonFields, jsonText, textValues } from "./value-codec.ts";

export interface SessionState<Data> {
  readonly id: string;
  readonly beat: number;
  readonly data: Data;
}

export interface SessionScan<Data> {
  readonly sessions: readonly SessionState<Data>[];
  /**
   * Rows below the prefix that belong to no valid session. Clients can write such rows
   * (design/transactions.md#reserved-rows).
   */
  readonly invalid: readonly Key[];
}

/** Validates the stored data of a session. Undefined: the row is invalid, and the session does not exist. */
export type SessionParser<Data> = (fields: Readonly<Record<string, unknown>>) => Data | undefined;

const HEARTBEAT = "heartbeat";

/** Methods fail as transactions do. */
export class SessionRows<Data extends object> {
  readonly #db: Database<string>;
  readonly #prefix: Tuple;
  readonly #parse: SessionParser<Data>;

  constructor(db: Pick<Database, "withValues">, prefix: Tuple, parse: SessionParser<Data>) {
    this.#db = db.withValues(textValues, "reserved");
    this.#prefix = prefix;
    this.#parse = parse;
  }

  async create(id: string, data: Data): Promise<void> {
    await retryIdempotent(() => this.#db.put(this.#sessionKey(id), jsonText(data)));
  }

  /** As `create`, when `tx` commits. */
  createIn<V>(tx: DatabaseTransaction<V>, id: string, data: Data): void {
    tx.withValues(textValues, "reserved").put(this.#sessionKey(id), jsonText(data));
  }

  /** Returns the id of the last session that acquired the resource. That session may have ended. */
  async ownerOf(resource: Key): Promise<string | undefined> {
    return await this.#db.get(resource);
  }

  /** Creates a session as the owner of the resource. False: its owner is no longer `previous`; nothing was written. */
  async createOwner(
    id: string,
    data: Data,
    { resource, previous }: { readonly resource: Key; readonly previous: string | undefined },
  ): Promise<boolean> {
    return await this.#db.transaction(async (tx) => {
      if ((await tx.get(resource)) !== previous) return false;
      tx.put(resource, id);
      this.createIn(tx, id, data);
      return true;
    });
  }

  /**
   * Makes the commit of `tx` depend on the session, and returns the session's data. `tx` must be serializable, which is
   * the default. Fails with SESSION_EXPIRED if the session has ended.
   */
  async fence<V>(tx: DatabaseTransaction<V>, id: string): Promise<Data> {
    const data = this.#dataIn(await tx.withValues(textValues, "reserved").get(this.#sessionKey(id)));
    if (data !== undefined) return data;
    const reason = "it has ended or expired, and other processes may own its resources; open a new session";
    throw new AlthingError("SESSION_EXPIRED", `Cannot use the session ${id}: ${reason}`, {
      details: { livenessSession: id },
    });
  }

  async heartbeat(id: string, beat: number): Promise<void> {
    await this.#db.transaction(async (tx) => {
      await this.fence(tx, id);
      tx.put(this.#heartbeatKey(id), String(beat));
    });
  }

  async end(id: string, beat?: number): Promise<boolean> {
    return await retryIdempotent(() =>
      this.#db.transaction(async (tx) => {
        const current = beat === undefined ? undefined : await this.get(id, tx);
        if (current !== undefined && current.beat !== beat) return false;
        this.endIn(tx, id);
        return true;
      }),
    );
  }

  /** Ends the session when `tx` commits. */
  endIn<V>(tx: DatabaseTransaction<V>, id: string): void {
    const rows = tx.withValues(textValues, "reserved");
    rows.delete(this.#sessionKey(id));
    rows.delete(this.#heartbeatKey(id));
  }

  /** Undefined: the session has ended, or never existed. */
  async get(id: string, reader: Reader<string> = this.#db): Promise<SessionState<Data> | undefined> {
    if (!isSessionId(id)) return undefined;
    const [session, beat] = await reader.getMany([this.#sessionKey(id), this.#heartbeatKey(id)]);
    const data = this.#dataIn(session);
    return data === undefined ? undefined : { id, beat: beatIn(beat), data };
  }

  /** Reads all sessions from one snapshot, including those that are overdue. */
  async scan(reader: Reader<string> = this.#db): Promise<SessionScan<Data>> {
    const sessions = new Map<unknown, SessionState<Data>>();
    const invalid: Key[] = [];
    for await (const [key, value] of reader.scan({ prefix: this.#prefix })) {
      const [id, ...rest] = key.slice(this.#prefix.length);
      const data = rest.length === 0 ? this.#dataIn(value) : undefined;
      const session = rest.length === 1 && rest[0] === HEARTBEAT ? sessions.get(id) : undefined;
      if (data !== undefined && isSessionId(id)) sessions.set(id, { id, beat: 0, data });
      else if (session !== undefined) sessions.set(id, { ...session, beat: beatIn(value) });
      else invalid.push(key);
    }
    return { sessions: [...sessions.values()], invalid };
  }

  async deleteInvalid(key: Key): Promise<void> {
    await this.#db.delete(key);
  }

  #dataIn(stored: string | undefined): Data | undefined {
    return stored === undefined ? undefined : this.#parse(jsonFields(utf8(stored)));
  }

  #sessionKey(id: string): Tuple {
    return [...this.#prefix, id];
  }

  #heartbeatKey(id: string): Tuple {
    return [...this.#prefix, id, HEARTBEAT];
  }
}

/** Whether the error comes from `fence`. Other parts of Althing use the code SESSION_EXPIRED too. */
export const isFenceError = (error: unknown): boolean =>
  error instanceof AlthingError && error.details["livenessSession"] !== undefined;

/** Ids are short, so that the key of the heartbeat is within the key size limit. */
const isSessionId = (id: unknown): id is string => typeof id === "string" && /^[\w-]{1,64}$/.test(id);

/** An invalid heartbeat counts as 0. NaN would differ from itself, and its session would never expire. */
function beatIn(stored: string | undefined): number {
  const beat = Number(stored ?? 0);
  return Number.isFinite(beat) ? beat : 0;
}
