/** A view or a query as the input of a job. A node runs it (`protocols/api/job-sql.ts`), and sends JSON lines. */
import * as v from "valibot";
import { fromBase64, toBase64 } from "../base/base64.ts";
import { clock } from "../client/clock.ts";
import type { ApiClient } from "../client/http/api-client.ts";
import { Failover } from "../client/http/failover.ts";
import { responseError } from "../client/http/response-error.ts";
import { HttpTransport } from "../client/http/transport.ts";
import { API_PREFIX } from "../database/remote/api-path.ts";
import type { KeyRange } from "../keyspace/key-range.ts";
import { QUERY_FAILED } from "../mapreduce/sql-locations.ts";
import { apiOf, type NodeEndpoints } from "./cluster/job-client.ts";

const RETRY_MS = 10_000;
const rangesResponse = v.object({ ranges: v.nullable(v.array(v.object({ from: v.string(), to: v.string() }))) });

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
    const { ranges } = await this.#api.post("job-sql/ranges", { input, at }, rangesResponse, { reads: true });
    return ranges?.map(({ from, to }) => ({ from: fromBase64(from), to: fromBase64(to) }));
  }

  /** If the node fails after the first bytes, the task fails: another node may return the rows in another order. */
  async *lines(input: string, at: number, part: KeyRange | undefined): AsyncGenerator<Uint8Array, void, undefined> {
    const range = part && { from: { stored: toBase64(part.from) }, to: { stored: toBase64(part.to ?? part.from) } };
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
    const failure: Uint8Array[] = [];
    for await (const chunk of response.chunks()) {
      const marker = failure.length > 0 ? -1 : chunk.indexOf(QUERY_FAILED);
      if (marker >= 0 || failure.length > 0) failure.push(chunk.subarray(marker + 1));
      else yield chunk;
    }
    if (failure.length > 0) throw responseError(this.#failover.endpoint, response.status, Buffer.concat(failure));
  }

  close(): void {
    this.#transport.close();
  }
}
