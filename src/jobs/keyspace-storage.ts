/**
 * Rows of the transactional keyspace. As input, each is a JSON line: `{"key":…,"value":…}`, or the columns of an SQL
 * table or query. All come from one snapshot (`database/held-snapshot.ts`), which tasks read in one range per tablet.
 */
import { snapshotRoutes } from "../api/jobs.ts";
import { fromBase64 } from "../base/base64.ts";
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { timestamp } from "../base/timestamp.ts";
import type { Credentials } from "../client/credentials.ts";
import type { ApiClient } from "../client/http/api-client.ts";
import { openRemoteTransactions } from "../client/remote-database.ts";
import { type Database, openDatabase } from "../database/database.ts";
import { decodeKey, encodeSpan } from "../database/database-key.ts";
import { type HeldSnapshot, type Holding, type HoldStore, renewHold, rowsAt } from "../database/held-snapshot.ts";
import { ignoreOperatingError, newSessionId } from "../database/liveness.ts";
import { keyIn, partsIn } from "../database/reserved-rows.ts";
import { retryIdempotent } from "../database/retry-idempotent.ts";
import { decodeValue, type JsonCompatible, jsonValues, textValues } from "../database/value-codec.ts";
import { rawJSON, withExponent } from "../formats/text/json-lines.ts";
import { NodeClock } from "../host/node-clock.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import { nodeTimeZones } from "../host/node-time-zones.ts";
import type { KeyRange } from "../keyspace/key-range.ts";
import { type JobStorage, type StoredFile, TABLE, type Transact } from "../mapreduce/job-storage.ts";
import { keyPrefix } from "../mapreduce/row-output.ts";
import { QUERY } from "../mapreduce/sql-locations.ts";
import type { Row, TransactionService } from "../txn/transaction-service.ts";
import { apiOf } from "./cluster/job-client.ts";
import { QueryInput } from "./query-input.ts";

const PAGE_CHARACTERS = 256 * 1024;
/** `renewHold` repeats a call that fails, and a hold that is not released expires. So a job ends without waiting. */
const RENEWAL_TIMEOUT_MS = 5_000;
/** The range of a query that is not split. */
const WHOLE: KeyRange = { from: new Uint8Array(0), to: undefined };

export class KeyspaceStorage implements JobStorage {
  readonly #urls: readonly string[];
  readonly #credentials: Credentials | undefined;
  readonly #api: ApiClient;
  readonly #renewals: ApiClient;
  readonly #queries: QueryInput;
  readonly #random = new NodeRandom();
  readonly #clock = new NodeClock({ keepsAlive: true });
  #opened: Promise<Opened> | undefined;
  /** The snapshots held here, with reference counts: all parts of a snapshot share one hold. */
  readonly #held = new Map<string, { count: number; readonly holding: Holding }>();

  constructor(urls: readonly string[], credentials?: Credentials) {
    this.#credentials = credentials;
    this.#api = apiOf({ urls, credentials });
    this.#renewals = apiOf({ urls, credentials }, RENEWAL_TIMEOUT_MS);
    this.#queries = new QueryInput({ urls, credentials });
    this.#urls = urls;
  }

  /** `path`: a key prefix as JSON, such as `["user"]`, or `table:orders`. Each tablet is one file; one snapshot. */
  async list(path: string, like?: StoredFile): Promise<readonly StoredFile[]> {
    if (like !== undefined) return await this.#listAt(path, partIn(like.version).snapshot);
    const snapshot = await this.#newHold(path);
    try {
      return await this.#listAt(path, snapshot);
    } catch (error) {
      // The caller does not learn of this hold. Until it expires, it counts towards the user's limit.
      await this.#holds(path).end(snapshot.id).catch(ignoreOperatingError);
      throw error;
    }
  }

  async #listAt(path: string, snapshot: HeldSnapshot): Promise<readonly StoredFile[]> {
    const source = await this.#sourceOf(path, snapshot);
    const ranges = source?.ranges ?? (await this.#queries.ranges(path, snapshot.at));
    const whole = [{ path, size: 0, version: versionOf(snapshot, WHOLE) }];
    if (ranges === undefined) return whole;
    const files: StoredFile[] = [];
    try {
      for (const range of ranges) files.push(...(await this.#filesIn(path, snapshot, range)));
    } catch (error) {
      // A view may show rows of a table whose policies hide its keys from this user.
      if (source === undefined && hasCode(error, "ACCESS_DENIED")) return whole;
      throw error;
    }
    return files;
  }

  async #filesIn(path: string, snapshot: HeldSnapshot, requested: KeyRange): Promise<readonly StoredFile[]> {
    const { from, to = from } = requested; // both kinds of input are bounded
    // Tablets that split meanwhile are read through the same ranges.
    const request = { from: { stored: from.toBase64() }, to: { stored: to.toBase64() }, at: snapshot.at };
    const { parts } = await this.#api.call(snapshotRoutes.parts, request);
    const files = parts.map((part) => {
      const range = { from: fromBase64(part.from), to: fromBase64(part.to) };
      return { path, size: part.bytes, version: versionOf(snapshot, range) };
    });
    return files.length === 0 ? [{ path, size: 0, version: versionOf(snapshot, requested) }] : files;
  }

  async #newHold(input: string): Promise<HeldSnapshot> {
    const id = newSessionId(this.#random);
    return { id, at: timestamp((await this.#api.call(snapshotRoutes.hold, { id, input })).at) };
  }

  hold({ path, version }: StoredFile): Holding {
    const { snapshot } = partIn(version);
    const ports = { clock: this.#clock, random: this.#random };
    const held = this.#held.get(snapshot.id) ?? { count: 0, holding: renewHold(this.#holds(path), ports, snapshot) };
    held.count++;
    this.#held.set(snapshot.id, held);
    const isLast = (): boolean => {
      if (--held.count > 0) return false;
      this.#held.delete(snapshot.id);
      return true;
    };
    return {
      end: async () => {
        if (isLast()) await held.holding.end();
      },
      leave: () => {
        if (isLast()) held.holding.leave();
      },
    };
  }

  #holds(input: string): HoldStore {
    const api = this.#renewals;
    return {
      create: async (id, { at }) => {
        await api.call(snapshotRoutes.hold, { id, input, at });
      },
      heartbeat: (id, beat) => api.call(snapshotRoutes.heartbeat, { id, beat }),
      end: (id) => api.call(snapshotRoutes.release, { id }).then(() => true),
    };
  }

  async *read({ path, version }: StoredFile, from: number): AsyncGenerator<Uint8Array, void, undefined> {
    if (from > 0) throw new AlthingError("REQUEST_INVALID", "Cannot read rows from the middle of a range");
    const { service } = await this.#database();
    const { range, snapshot } = partIn(version);
    const source = await this.#sourceOf(path, snapshot);
    if (source === undefined)
      return yield* this.#queries.lines(path, snapshot.at, range.to === undefined ? undefined : range);
    const { lineOf } = source;
    let text = "";
    for await (const rows of pagesIn(service, path, range, snapshot)) {
      for (const [key, value] of rows) {
        const line = lineOf(value, key);
        text += `${typeof line === "string" ? line : await line}\n`;
        if (text.length < PAGE_CHARACTERS) continue;
        yield utf8(text);
        text = "";
      }
    }
    yield utf8(text);
  }

  /** Whether a row with this key prefix exists. */
  async exists(path: string): Promise<boolean> {
    const prefix = keyPrefix(path);
    if (prefix.length === 0)
      throw new AlthingError(
        "REQUEST_INVALID",
        'Cannot write to all rows: specify a key prefix, as in keyspace:["counts"]',
      );
    const { db, service } = await this.#database();
    keyIn("application", "write to", prefix, service.limits.keyBytesMax); // before the job has done its work
    for await (const _ of db.scan({ prefix, limit: 1 })) return true;
    return false;
  }

  readonly transact: Transact = async (work) => {
    const { db } = await this.#database();
    return await retryIdempotent(() => db.withValues(textValues, "reserved").transaction(work));
  };

  readonly put: JobStorage["put"] = rejectFiles;
  readonly renameFile: JobStorage["renameFile"] = rejectFiles;
  readonly renameFolder: JobStorage["renameFolder"] = rejectFiles;
  readonly removeFolder: JobStorage["removeFolder"] = rejectFiles;

  close(): void {
    this.#queries.close();
    // Readers have already seen any failure
    void this.#opened?.then(({ service }) => service.close()).catch(() => undefined);
  }

  /** Undefined: it is a view or a query, which a node computes. */
  async #sourceOf(path: string, { at }: HeldSnapshot): Promise<RowSource | undefined> {
    if (path.startsWith(QUERY)) return undefined;
    const { service, random } = await this.#database();
    if (path.startsWith(TABLE)) {
      const { tableLines } = await import("../sql/catalog/table-lines.ts"); // it loads all SQL types
      const scan = (range: KeyRange) => rowsAt(service, range, at);
      return await tableLines(
        { scan, random, kernels: nodeKernels, timeZones: nodeTimeZones },
        path.slice(TABLE.length),
      );
    }
    const prefix = keyPrefix(path);
    return {
      ranges: [encodeSpan("scan", prefix.length === 0 ? {} : { prefix }, service.limits.keyBytesMax)],
      lineOf: (value, key) =>
        JSON.stringify({ key: decodeKey(key), value: decodeValue("scan", exactValues, value) }, plain),
    };
  }

  /** A failure is not cached: the next call retries. */
  async #database(): Promise<Opened> {
    const opened = (this.#opened ??= this.#open());
    try {
      return await opened;
    } catch (error) {
      if (this.#opened === opened) this.#opened = undefined;
      throw error;
    }
  }

  async #open(): Promise<Opened> {
    const service = await openRemoteTransactions(this.#urls, this.#credentials);
    const ports = { clock: this.#clock, random: this.#random };
    return { ...ports, service, db: openDatabase(service, ports) };
  }
}

interface RowSource {
  readonly ranges: readonly KeyRange[];
  readonly lineOf: (value: Uint8Array, key: Uint8Array) => string | Promise<string>;
}

interface Opened {
  readonly db: Database;
  readonly service: TransactionService & { close(): void };
  readonly clock: NodeClock;
  readonly random: NodeRandom;
}

/** Reads only the application rows of the keyspace. */
async function* pagesIn(
  service: TransactionService,
  path: string,
  range: KeyRange,
  { at }: HeldSnapshot,
): AsyncGenerator<readonly Row[], void, undefined> {
  for (const part of partsIn(path.startsWith(TABLE) ? "reserved" : "application", range))
    yield* rowsAt(service, part, at);
}

/** A snapshot and key range are encoded in the version of their file. */
const versionOf = (snapshot: HeldSnapshot, { from, to }: KeyRange): string =>
  JSON.stringify([snapshot, from.toBase64(), to === undefined ? null : to.toBase64()]);

function partIn(version: string): { readonly snapshot: HeldSnapshot; readonly range: KeyRange } {
  const [snapshot, from, to] = JSON.parse(version) as [HeldSnapshot, string, string | null]; // written above
  return { snapshot, range: { from: fromBase64(from), to: to === null ? undefined : fromBase64(to) } };
}

/** Keeps the digits of a large integer if they would change in a JavaScript number, as those of a 64-bit id do. */
const exactValues: typeof jsonValues = {
  ...jsonValues,
  decode(bytes) {
    const text = fromUtf8(bytes);
    const keep = (_: string, parsed: unknown, { source = "" }: { readonly source?: string } = {}): unknown =>
      /^-?\d{16,}$/.test(source) && String(parsed) !== source ? rawJSON(source) : parsed;
    return JSON.parse(text, /\d{16}/.test(text) ? keep : undefined) as JsonCompatible; // any JSON value
  },
};

/** Encodes what JSON cannot represent: large integers as strings, bytes as base64. */
function plain(_: string, field: unknown): unknown {
  if (typeof field === "bigint") return String(field);
  return field instanceof Uint8Array ? Buffer.from(field).toString("base64") : withExponent(field);
}

const rejectFiles = (): Promise<never> =>
  Promise.reject(new AlthingError("REQUEST_INVALID", "Cannot store files in the keyspace: it has rows"));
