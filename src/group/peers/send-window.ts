/**
 * The send window: how many bytes of large frames may be in flight to a peer. Sockets and routers buffer, in FIFO
 * order, what a link cannot carry yet, so a heartbeat arrives after everything sent before it. The window bounds that
 * delay.
 * Sources  Brakmo & Peterson 1995 (TCP Vegas: a longer round trip reveals a queue before anything is lost); RFC 6817
 *          (LEDBAT: a target queueing delay); RFC 5681, section 3.1 (doubling, and halving).
 *
 * send-window/never-stalls. Some bytes may always be sent, unless a mark is in flight whose echo will free capacity. So
 *     sending never stalls.
 * send-window/shrink-if-slow-link. The window shrinks only if that would help. A peer on a busy machine also responds
 *     late, but then returns all marks in a burst. On a slow link they arrive spaced out, as fast as the link carries
 *     the bytes between them.
 * send-window/probe-empty-link. A mark precedes a large frame on an idle link. Otherwise the minimum round-trip time
 *     would include the frame's transmission, and the window would grow on a slow link as it does on a long one.
 *
 * After some bytes the sender sends a mark, and the peer echoes it immediately. The link delivers in order, so
 * everything before the mark has arrived, and the round-trip time reveals the queueing delay.
 *
 * Example: a link of 1 MB/s with a round trip of 2 ms.
 *   1. 64 KB are sent in a burst. The last mark returns after 66 ms, 64 ms of them queued. The window becomes 32 KB.
 *   2. Now marks return after 34 ms, which is still above the target. The window becomes 16 KB.
 *   3. Marks return after 18 ms. The window grows again, and so on. A heartbeat waits for 40 ms at most.
 */
import { BytesError } from "../../base/bytes.ts";

/** The target queueing delay. Much less than an election timeout, and enough to keep a link busy. */
const QUEUE_MS_MAX = 25;
/** Queueing may take this fraction of a long round trip: an intercontinental link needs a larger window. */
const QUEUE_SHARE_MAX = 0.75;
const WINDOW_BYTES_MIN = 8 * 1024;
const WINDOW_BYTES_INITIAL = 32 * 1024;
const WINDOW_BYTES_MAX = 8 * 1024 * 1024;
const PIECE_BYTES_MAX = 256 * 1024;
/** The window doubles in each round trip until a queue first appears. After that it grows by 1/SLOWER. */
const SLOWER = 8;
/** Marks in a full window. */
const MARKS = 4;
/**
 * send-window/shrink-if-slow-link: a mark sent within this fraction of its round trip before another one returned does
 * not count as in flight together with it.
 */
const TOGETHER_SHARE = 1 / 8;
/** The minimum round-trip time expires after one to two of these periods, because the route may have changed. */
const ROUTE_MS = 10_000;

/** After an idle period of this length, the link estimates are stale. */
const PAUSE_MS = 1_000;

interface Return {
  readonly position: number;
  readonly atMs: number;
}

interface Mark {
  readonly position: number;
  readonly sentMs: number;
  /** Bytes in flight together with the mark. Only a window that was used shows what the link can carry (RFC 7661). */
  readonly inFlightBytes: number;
}

export class SendWindow {
  #bytes = WINDOW_BYTES_INITIAL;
  /** Total bytes sent, and how many of them are known to have arrived. */
  #sent = 0;
  #arrived = 0;
  #marks: Mark[] = [];
  /** The most recently returned marks, newest last. */
  readonly #returns: Return[] = [];
  #markedAt = 0;
  #markedMs = 0;
  #probedMs = Number.NEGATIVE_INFINITY;
  /** Marks up to here were sent before the window last shrank. They say nothing about the new window. */
  #reducedAt = 0;
  #minRttMs = Number.POSITIVE_INFINITY;
  #previousMinRttMs = Number.POSITIVE_INFINITY;
  #routeSinceMs = 0;

  get isFull(): boolean {
    return this.#sent - this.#arrived >= this.#bytes;
  }

  /** True if no mark is in flight. */
  get isIdle(): boolean {
    return this.#marks.length === 0;
  }

  get pieceBytes(): number {
    return Math.min(PIECE_BYTES_MAX, this.#bytes / 2);
  }

  /** Everything up to this position has arrived. */
  get arrived(): number {
    return this.#arrived;
  }

  /** The position after the last byte that was sent. */
  get sentBytes(): number {
    return this.#sent;
  }

  sent(bytes: number): void {
    this.#sent += bytes;
  }

  /** True if a mark is due. `isWaiting`: more must be sent, or its arrival is awaited (send-window/never-stalls). */
  isMarkDue(isWaiting: boolean): boolean {
    return this.#sent - this.#markedAt >= this.#bytes / MARKS || (isWaiting && this.#marks.length === 0);
  }

  /** send-window/probe-empty-link: true if a mark must precede a large frame. At most once per `PAUSE_MS`. */
  takeProbe(nowMs: number): boolean {
    if (!this.isIdle || nowMs - this.#probedMs <= PAUSE_MS) return false;
    this.#probedMs = nowMs;
    return true;
  }

  /** Returns the position that the mark contains. */
  mark(nowMs: number): number {
    if (nowMs - this.#markedMs > PAUSE_MS) this.#bytes = Math.min(this.#bytes, WINDOW_BYTES_INITIAL);
    this.#marks.push({ position: this.#sent, sentMs: nowMs, inFlightBytes: this.#sent - this.#arrived });
    this.#markedAt = this.#sent;
    this.#markedMs = nowMs;
    return this.#sent;
  }

  /** Handles a mark that the peer echoed. Throws `BytesError` if no such mark was sent. */
  returned(position: number, nowMs: number): void {
    const at = this.#marks.findIndex((mark) => mark.position === position);
    const mark = this.#marks[at];
    if (mark === undefined) throw new BytesError("a mark that was not sent");
    this.#marks.splice(0, at + 1);
    const arrivedBytes = position - this.#arrived;
    this.#arrived = position;
    const roundTripMs = nowMs - mark.sentMs;
    this.#noteRoundTrip(roundTripMs, nowMs);
    const baseRttMs = Math.min(this.#minRttMs, this.#previousMinRttMs);
    const queueMsMax = Math.max(QUEUE_MS_MAX, QUEUE_SHARE_MAX * baseRttMs);
    const ownMs = roundTripMs - baseRttMs <= queueMsMax ? 0 : this.#ownQueueMs(mark, nowMs);
    this.#returns.push({ position, atMs: nowMs });
    if (this.#returns.length > 2 * MARKS) this.#returns.shift();
    if (ownMs === undefined) return;
    if (ownMs <= queueMsMax) {
      const more = this.#reducedAt === 0 ? arrivedBytes : arrivedBytes / SLOWER;
      const larger = Math.min(this.#bytes + more, 2 * mark.inFlightBytes, WINDOW_BYTES_MAX);
      this.#bytes = Math.max(this.#bytes, larger);
    } else if (position > this.#reducedAt) {
      this.#bytes = Math.max(WINDOW_BYTES_MIN, this.#bytes / 2);
      this.#reducedAt = this.#sent;
    }
  }

  /** The link's transmission time for the bytes in flight with the mark. Undefined: later marks will show it. */
  #ownQueueMs({ position, sentMs, inFlightBytes }: Mark, nowMs: number): number | undefined {
    const togetherMs = sentMs + (nowMs - sentMs) * TOGETHER_SHARE;
    const first = this.#returns.find(({ atMs }) => atMs > togetherMs);
    if (first !== undefined) return ((nowMs - first.atMs) * inFlightBytes) / (position - first.position);
    return this.#marks.length > 0 ? undefined : nowMs - sentMs;
  }

  #noteRoundTrip(roundTripMs: number, nowMs: number): void {
    if (nowMs - this.#routeSinceMs > ROUTE_MS) {
      this.#routeSinceMs = nowMs;
      this.#previousMinRttMs = this.#minRttMs;
      this.#minRttMs = roundTripMs;
    } else this.#minRttMs = Math.min(this.#minRttMs, roundTripMs);
  }
}
