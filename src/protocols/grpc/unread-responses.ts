/**
 * grpc/bounded-unread. A small response that waits for a flow-control window counts for almost nothing in the budget of
 *     unread bytes, but keeps its stream open. Health checks and rejected requests get one without credentials. So the
 *     number of such streams is limited, and at the limit the oldest one is reset.
 */
import { ErrorCode } from "../http2/frame.ts";
import type { Http2Stream } from "../http2/stream.ts";

/** For larger responses, the budget also limits the number of streams. */
const SMALL_BYTES_MAX = 4_096;

const ignore = (): void => undefined;

export class UnreadResponses {
  readonly #streamsMax: number;
  /** The oldest first. */
  readonly #streams = new Set<Http2Stream>();

  constructor(streamsMax: number) {
    this.#streamsMax = streamsMax;
  }

  /** Called after `stream.end`. The call gets no more events, so that the stream does not retain its headers. */
  add(stream: Http2Stream): void {
    if (stream.queuedBytes === 0) return;
    stream.listen({ data: ignore, end: ignore, drain: ignore, close: () => void this.#streams.delete(stream) });
    if (stream.queuedBytes > SMALL_BYTES_MAX) return;
    if (this.#streams.size >= this.#streamsMax) this.#streams.values().next().value?.reset(ErrorCode.enhanceYourCalm);
    this.#streams.add(stream);
  }
}
