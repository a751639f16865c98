/**
 * Responses that are streams of server-sent events.
 * Source  HTML Living Standard, section 9.2.
 */

import type { ServerResponse } from "node:http";
import type { EventStreamBody } from "../../api/saga-runs.ts";
import { utf8 } from "../../base/bytes.ts";
import type { Observer } from "../../ports/observer.ts";
import { apiFailure } from "../http/api-error.ts";
import { failDownload, sendDownload } from "./api-body.ts";

export interface ServerEvent {
  /** A client that reconnects sends it as `Last-Event-ID`. */
  readonly id?: number | string;
  readonly type: string;
  /** One line of JSON. */
  readonly json: string;
}

/** Proxies close connections that are idle for longer. */
const KEEP_ALIVE_MS = 15_000;

const HEADERS = {
  "content-type": "text/event-stream; charset=utf-8",
  "cache-control": "no-store",
  "x-content-type-options": "nosniff",
  "x-accel-buffering": "no", // for nginx
} as const;

const textOf = ({ id, type, json }: ServerEvent): string =>
  `${id === undefined ? "" : `id: ${id}\n`}event: ${type}\ndata: ${json}\n\n`;

/** The result of a route. The source is read only as fast as the client reads, and yields an empty batch while idle. */
export class EventStream implements EventStreamBody {
  readonly isEventStream = true;
  readonly #source: AsyncIterable<readonly ServerEvent[]> | undefined;

  /** Without a source the status is 204, after which an `EventSource` does not reconnect. */
  constructor(source?: AsyncIterable<readonly ServerEvent[]>) {
    this.#source = source;
  }

  /** An error before the first batch is an ordinary error response. A later one is the last event, `failure`. */
  async send(response: ServerResponse, path: string, observer: Observer): Promise<void> {
    if (response.headersSent) return; // the request has timed out
    const source = this.#source;
    if (source === undefined) return void response.writeHead(204).end();
    async function* parts(events: NonNullable<typeof source>): AsyncGenerator<Uint8Array> {
      let sentMs: number | undefined;
      try {
        for await (const batch of events) {
          if (batch.length === 0 && sentMs !== undefined && performance.now() - sentMs < KEEP_ALIVE_MS) continue;
          sentMs = performance.now();
          yield utf8(batch.length === 0 ? ":\n\n" : batch.map(textOf).join(""));
        }
      } catch (error) {
        if (sentMs === undefined || response.destroyed) throw error;
        yield utf8(textOf({ type: "failure", json: JSON.stringify(apiFailure(error, path, observer).body) }));
      }
    }
    await sendDownload(response, parts(source), 200, HEADERS).catch((error: unknown) =>
      failDownload(response, error, path, observer),
    );
  }
}
