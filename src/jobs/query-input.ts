/** A view or a query as the input of a job. A node runs it (`protocols/api/job-sql.ts`), and sends JSON lines. */
import { jobSqlRoutes } from "../api/jobs.ts";
import { fromBase64 } from "../base/base64.ts";
import { AlthingError } from "../base/errors.ts";
import { clock } from "../client/clock.ts";
import type { ApiClient } from "../client/http/api-client.ts";
import { Failover } from "../client/http/failover.ts";
import { jsonOf, responseError } from "../client/http/response-error.ts";
import { HttpTransport } from "../client/http/transport.ts";
import { API_PREFIX } from "../database/remote/api-path.ts";
import type { KeyRange } from "../keyspace/key-range.ts";
import { QUERY_SUCCEEDED, ROWS_END } from "../mapreduce/sql-locations.ts";
import { apiOf, type NodeEndpoints } from "./cluster/job-client.ts";

const RETRY_MS = 10_000;

export class QueryInput {
  readonly #api: ApiClient;
  readonly #transport: HttpTransport;
  readonly #failover: Failover;

  constructor(endpoints: NodeEndpoints) {
    this.#api = apiOf(endpoints);
    this.#transport = new HttpTransport({ credentials: endpoints.credentials });
    this.#failover = new Failover(endpoints.urls, clock);
  }

  /** As `JobSession.ranges`. */
  async ranges(input: string, at: number): Promise<readonly KeyRange[] | undefined> {
    const { ranges } = await this.#api.call(jobSqlRoutes.ranges, { input, at });
    return ranges?.map(({ from, to }) => ({ from: fromBase64(from), to: fromBase64(to) }));
  }

  /** If the node fails after the first bytes, the task fails: another node may return the rows in another order. */
  async *lines(input: string, at: number, part: KeyRange | undefined): AsyncGenerator<Uint8Array, void, undefined> {
    const range = part && { from: { stored: part.from.toBase64() }, to: { stored: (part.to ?? part.from).toBase64() } };
    const body = Buffer.from(JSON.stringify({ input, at, range }));
    const headers = { "content-type": "application/json" };
    const request = { method: "POST", path: `${API_PREFIX}job-sql/rows`, headers, body, readOnly: true };
    const options = { idempotent: true, readOnly: true, retryForMs: RETRY_MS };
    const response = await this.#failover.run(options, async (endpoint) => {
      const opened = await this.#api.unlessHung(endpoint, undefined, (signal) =>
        this.#transport.open(endpoint, { ...request, connectTimeoutMs: RETRY_MS, signal }),
      );
      if (opened.status !== 200) await opened.bytes(); // rejects with the error
      return opened;
    });
    const tail: Uint8Array[] = [];
    for await (const chunk of response.chunks()) {
      const end = tail.length > 0 ? 0 : chunk.indexOf(ROWS_END);
      if (end !== 0) yield end < 0 ? chunk : chunk.subarray(0, end);
      if (end >= 0) tail.push(chunk.subarray(end));
    }
    const outcome = Buffer.concat(tail).subarray(1);
    if (outcome.toString() === QUERY_SUCCEEDED) return;
    const { endpoint } = this.#failover;
    if (jsonOf(outcome) !== undefined) throw responseError(endpoint, response.status, outcome);
    // A proxy that speaks HTTP/1.0 to the node ends the body normally when the node is killed.
    throw new AlthingError("OUTCOME_UNKNOWN", `Cannot read ${input}: the response of ${endpoint} is incomplete`);
  }

  close(): void {
    this.#transport.close();
  }
}
