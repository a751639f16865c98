/**
 * The rows of imports and subscriptions. Backups and branches omit them.
 *
 *     ["althing import", "job", id]                    its settings and its state
 *     ["althing import", "of", id, "owner"]            the attempt that may commit
 *     ["althing import", "of", id, "plan", n]          a part of an import's plan, as JSON text
 *     ["althing import", "of", id, "globals"]          fingerprints of the roles and settings that the user knows of
 *     ["althing import", "of", id, "statements"]       how many statements of the plan have committed
 *     ["althing import", "of", id, "table", s, t]      a table, and whether it is copied
 *     ["althing import", "of", id, "lsn"]              all changes before this LSN have committed
 *
 * import/once. The last three commit in the SQL transaction whose work they record, and only while the row `owner`
 *     names the attempt. A new attempt changes `owner` before it reads them. So nothing is done twice or left out.
 */
import * as v from "valibot";
import { SecretBox } from "../access/secret-box.ts";
import { hasEnded, type ImportRequest, type ImportView, importViewSchema, type Source } from "../api/imports.ts";
import { fromBase64 } from "../base/base64.ts";
import { utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import type { Database } from "../database/database.ts";
import type { DatabaseTransaction, Reader } from "../database/database-transaction.ts";
import { IMPORT_SPACE as SPACE } from "../database/reserved-rows.ts";
import { type JsonCompatible, jsonValues } from "../database/value-codec.ts";
import { encodeTuple, type Tuple } from "../keyspace/tuple.ts";
import type { Ports } from "../ports/ports.ts";
import type { Receipt } from "../sql/contract/job-session.ts";
import { ImportError } from "./import-error.ts";
import type { Fingerprints, SourceTable } from "./source-catalog.ts";

export interface JobRow extends ImportView {
  /** The `Source`, encrypted with the cluster secret. Empty once the import has ended. */
  readonly sealed: string;
  readonly jobs: number;
  readonly verifies: boolean;
  readonly trustsKeys: boolean;
  readonly slot: string | null;
  readonly publications: readonly string[];
  /** Changes with `owner`. */
  readonly attempt: number;
  /** The state that follows `stopping`. */
  readonly outcome: "succeeded" | "failed" | "canceled";
  readonly subscription: {
    readonly oid: number;
    readonly owner: string;
    readonly disablesOnError: boolean;
    readonly synchronousCommit?: string;
    readonly skipLsn: string | null;
    readonly errors: { readonly apply: number; readonly sync: number };
  } | null;
}

export interface TableRow extends SourceTable {
  /** The LSN of the snapshot from which it was copied. Null: it is not copied yet. */
  readonly lsn: string | null;
  readonly rows: number;
}

export interface Plan extends Pick<ImportRequest, "schema"> {
  readonly fingerprints: Fingerprints;
}

type Transaction = DatabaseTransaction<JsonCompatible>;

const PART_CHARACTERS = 100_000;

const jobKey = (id: string): Tuple => [SPACE, "job", id];
export const keyOf = (id: string, ...parts: Tuple): Tuple => [SPACE, "of", id, ...parts];
export const tableKey = (id: string, { schema, name }: Pick<SourceTable, "schema" | "name">): Tuple =>
  keyOf(id, "table", schema, name);

/** A row for `ImportSession.commit`. */
export const receipt = (key: Tuple, value: unknown): Receipt => ({
  key: encodeTuple(key),
  value: utf8(JSON.stringify(value)),
});

export const isRunnable = (job: JobRow): boolean => !hasEnded(job) && job.state !== "disabled";

/** Without the fields of `JobRow`. */
export const viewOf = (row: JobRow): ImportView => v.parse(importViewSchema, row);

/** An invalid row counts as absent (design/transactions.md#reserved-rows). */
const jobIn = (value: unknown): JobRow | undefined => (v.is(importViewSchema, value) ? (value as JobRow) : undefined);

/** Methods fail as transactions do. */
export class ImportRows {
  readonly db: Database<JsonCompatible>;
  readonly #ports: Pick<Ports, "kernels" | "random">;
  readonly #clusterSecret: () => Uint8Array | undefined;

  constructor(db: Database, ports: Pick<Ports, "kernels" | "random">, clusterSecret: () => Uint8Array | undefined) {
    this.db = db.withValues(jsonValues, "reserved");
    this.#ports = ports;
    this.#clusterSecret = clusterSecret;
  }

  async jobs(reader: Reader<JsonCompatible> = this.db): Promise<readonly JobRow[]> {
    const jobs = (await valuesUnder(reader, [SPACE, "job"])).flatMap((value) => jobIn(value) ?? []);
    return jobs.sort((a, b) => a.createdAtMs - b.createdAtMs);
  }

  async job(id: string, reader: Reader<JsonCompatible> = this.db): Promise<JobRow | undefined> {
    return jobIn(await reader.get(jobKey(id)));
  }

  async tables(id: string, reader: Reader<JsonCompatible> = this.db): Promise<TableRow[]> {
    return (await valuesUnder(reader, keyOf(id, "table"))) as TableRow[];
  }

  async plan(id: string): Promise<Plan> {
    return JSON.parse((await valuesUnder(this.db, keyOf(id, "plan"))).join("")) as Plan; // from `putPlan`
  }

  putPlan(tx: Transaction, id: string, plan: Plan): void {
    const text = JSON.stringify(plan);
    for (let at = 0; at < text.length; at += PART_CHARACTERS)
      tx.put(keyOf(id, "plan", at), text.slice(at, at + PART_CHARACTERS));
  }

  put(tx: Transaction, row: JobRow): JobRow {
    tx.put(jobKey(row.id), row);
    return row;
  }

  /** Also stops the running attempt from committing (import/once). */
  putFenced(tx: Transaction, row: JobRow): JobRow {
    const attempt = row.attempt + 1;
    tx.put(keyOf(row.id, "owner"), attempt);
    return this.put(tx, { ...row, attempt, lag: null });
  }

  /** Keeps only the job's row, without its secrets. */
  async end(tx: Transaction, row: JobRow): Promise<JobRow> {
    await this.remove(tx, row.id);
    return this.put(tx, { ...row, state: row.outcome, sealed: "", lag: null, finishedAtMs: Date.now() });
  }

  async remove(tx: Transaction, id: string): Promise<void> {
    for (const [key] of await Array.fromAsync(tx.scan({ prefix: keyOf(id) }))) tx.delete(key);
    tx.delete(jobKey(id));
  }

  seal(id: string, source: Source): string {
    return this.#box.seal(JSON.stringify(source), { id, user: SPACE }, this.#ports.random).toBase64();
  }

  sourceOf({ id, sealed }: JobRow): Source {
    const text = this.#box.open(fromBase64(sealed), { id, user: SPACE });
    if (text !== undefined) return JSON.parse(text) as Source; // from `seal`
    throw new ImportError("Cannot use the credentials of the source: another cluster has stored them");
  }

  get #box(): SecretBox {
    const secret = this.#clusterSecret();
    if (secret !== undefined) return new SecretBox(this.#ports.kernels, secret);
    throw new AlthingError("GROUP_NO_LEADER", "Cannot use imports: this node has not joined its cluster yet");
  }
}

const valuesUnder = (reader: Reader<JsonCompatible>, prefix: Tuple): Promise<unknown[]> =>
  Array.fromAsync(reader.scan({ prefix }), ([, value]) => value);
