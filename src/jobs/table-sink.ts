/**
 * An SQL table as the output of a job. All staged files are sent to one node in one request, which loads them in one
 * transaction (`protocols/api/job-sql.ts`).
 *
 * table-load/within-retention. A load is neither repeated nor withdrawn once its receipt may have expired, as after a
 *     long suspension of this process. It would be loaded twice, or reported as failed.
 */

import * as v from "valibot";
import { jobSqlRoutes, type LoadResponse, loadResponse } from "../api/jobs.ts";
import { AlthingError } from "../base/errors.ts";
import { clock } from "../client/clock.ts";
import { Failover } from "../client/http/failover.ts";
import { fieldOf, jsonOf } from "../client/http/response-error.ts";
import { HttpTransport } from "../client/http/transport.ts";
import { API_PREFIX } from "../database/remote/api-path.ts";
import { LineReader } from "../formats/text/line-reader.ts";
import { RECORD_BYTES_MAX, WHOLE_FILE } from "../formats/text/record-reader.ts";
import type { StoredFile } from "../mapreduce/job-storage.ts";
import type { OutputSink, StagedOutput, TableMode } from "../mapreduce/output-sink.ts";
import { apiOf, type NodeEndpoints } from "./cluster/job-client.ts";

/** A node sends nothing while it waits for locks, sorts the rows and commits. */
const IDLE_TIMEOUT_MS = 3_600_000;
const CONNECT_TIMEOUT_MS = 10_000;
/** Receipts are retained for a week (`services/load-receipts.ts`). */
const RETRY_MS_MAX = 6 * 86_400_000;
const NEWLINE = 10;

type Rejection = Extract<LoadResponse, { readonly outcome: "rejected" }>;

export class TableSink implements OutputSink {
  readonly #endpoints: NodeEndpoints;
  readonly #target: { readonly table: string; readonly mode: TableMode };
  readonly #failover: Failover;
  /** When the first load was sent. */
  #sentMs: number | undefined;

  constructor(endpoints: NodeEndpoints, table: string, mode: TableMode) {
    this.#endpoints = endpoints;
    this.#target = { table, mode };
    this.#failover = new Failover(endpoints.urls, clock);
  }

  async check(): Promise<readonly string[]> {
    return (await apiOf(this.#endpoints).call(jobSqlRoutes.check, this.#target)).columns;
  }

  async deliver(job: string, output: StagedOutput, signal: AbortSignal | undefined): Promise<void> {
    const { table } = this.#target;
    const files = await output.storage.list(output.folder);
    // Even an empty output has a file. Otherwise a lost folder would empty the table.
    if (files.length === 0)
      throw new AlthingError(
        "JOB_FAILED",
        `Cannot write ${table}: ${output.folder} was removed. The table is unchanged`,
      );
    const options = { idempotent: true, readOnly: false, retryForMs: 0, signal };
    const api = apiOf(this.#endpoints);
    const result = await this.#failover.run(options, (endpoint) =>
      api.unlessHung(endpoint, signal, (ended) => this.#load(endpoint, job, bytesOf(output, files), ended)),
    );
    if (result.outcome === "delivered") return;
    if (result.outcome !== "rejected")
      throw new AlthingError("JOB_FAILED", `Cannot write ${table}: the job has already failed. The table is unchanged`);
    const { message, detail } = result;
    const position = await positionOf(result, output, files).catch(() => undefined); // the rejection matters more
    const parts = [`Cannot write ${table}: ${message}`, detail?.replace(/\.$/, ""), position];
    const next = "The table is unchanged; correct the job or the table, and run the job again";
    throw new AlthingError("JOB_FAILED", [...parts.filter((part) => part !== undefined), next].join(". "));
  }

  async #load(
    endpoint: string,
    job: string,
    body: AsyncIterable<Uint8Array>,
    signal: AbortSignal | undefined,
  ): Promise<LoadResponse> {
    this.#sentMs ??= Date.now();
    this.#checkRetention();
    const transport = new HttpTransport({ credentials: this.#endpoints.credentials, idleTimeoutMs: IDLE_TIMEOUT_MS });
    const query = Object.entries({ ...this.#target, job }).map(
      ([name, value]) => `${name}=${encodeURIComponent(value)}`,
    );
    const path = `${API_PREFIX}job-sql/load?${query.join("&")}`;
    try {
      const request = { method: "PUT", path, body, signal, connectTimeoutMs: CONNECT_TIMEOUT_MS };
      const parsed = v.safeParse(loadResponse, jsonOf(await transport.send(endpoint, request)));
      if (parsed.success) return parsed.output;
      throw new AlthingError("OUTCOME_UNKNOWN", `Cannot read the response of ${endpoint}: it is not that of a load`);
    } finally {
      transport.close(); // the node may respond before it has all rows
    }
  }

  async withdraw(job: string): Promise<"delivered" | "withdrawn"> {
    this.#checkRetention();
    const request = { table: this.#target.table, job };
    return (await apiOf(this.#endpoints).call(jobSqlRoutes.withdraw, request)).outcome;
  }

  /** table-load/within-retention */
  #checkRetention(): void {
    if (Date.now() - (this.#sentMs ?? Date.now()) < RETRY_MS_MAX) return;
    throw new AlthingError(
      "OUTCOME_UNKNOWN",
      `Cannot look up the load of ${this.#target.table}: it began six days ago`,
    );
  }
}

/** An external program may have omitted its last newline. */
async function* bytesOf(
  { storage }: StagedOutput,
  files: readonly StoredFile[],
): AsyncGenerator<Uint8Array, void, undefined> {
  for (const file of files) {
    let last = NEWLINE;
    for await (const chunk of storage.read(file, 0)) {
      last = chunk.at(-1) ?? last;
      yield new Uint8Array(chunk); // the storage reuses its buffer
    }
    if (last !== NEWLINE) yield Uint8Array.of(NEWLINE);
  }
}

/** Finds the rejected record. Keys are checked after the rows are sorted, so their errors have values, and no line. */
async function positionOf(
  { where = "", detail = "" }: Rejection,
  { storage }: StagedOutput,
  files: readonly StoredFile[],
): Promise<string | undefined> {
  const [, wanted, column] = /^COPY .*?, line (\d+)(?:, column (.+))?$/m.exec(where) ?? [];
  const [, names, values] = /^Key \((.+?)\)=\((.*)\) (?:already exists|is not present)/s.exec(detail) ?? [];
  if (wanted === undefined && names === undefined) return undefined;
  const columns = (names ?? "").split(", ").map((name) => name.replace(/^"|"$/g, ""));
  const hasKey = (line: string): boolean => {
    const row = jsonOf(Buffer.from(line));
    return columns.map((name) => String(fieldOf(row, name))).join(", ") === values;
  };
  const found: string[] = [];
  let total = 0;
  for (const file of files) {
    const before = total;
    const record = (line: string): void => {
      total++;
      if (found.length === 2 || (wanted === undefined ? !hasKey(line) : total !== Number(wanted))) return;
      const place = `line ${total - before} of ${file.path.split("/").at(-1)}`;
      found.push(`${place}${column === undefined ? "" : `, column ${column}`}: ${line.slice(0, 200)}`);
    };
    const sink = { record, bad: (_: string, raw: string) => record(raw) };
    const reader = new LineReader(WHOLE_FILE, RECORD_BYTES_MAX, sink);
    for await (const chunk of storage.read(file, 0)) reader.push(new Uint8Array(chunk));
    reader.end();
    if (found.length >= (wanted === undefined ? 2 : 1)) break;
  }
  return found.length === 0 ? undefined : `In the job's output, see ${found.join(" and ")}`;
}
