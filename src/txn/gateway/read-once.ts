/**
 * One read of a few keys without a transaction, on any node: the asynchronous form of `read-now.ts`. It has no state
 * machine, no ticks and no retries. After any failure of a tablet the caller reads in a transaction.
 * Source  read-only requests without a log entry: Ongaro 2014, section 6.4; design/transactions.md#reads.
 */
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import type { FreshRead, TabletLink } from "../tablet-link.ts";
import type { RequestOf, TabletResponse } from "../tablet-protocol.ts";
import type { ReadResponse } from "../transaction-service.ts";

export interface ReadOnceOptions {
  readonly link: TabletLink;
  readonly timestamps: { take(count: number): Promise<Timestamp> };
}

/** The keys of one tablet, and their positions among all keys. */
interface Part extends RequestOf<"read"> {
  readonly keys: [first: Uint8Array, ...others: Uint8Array[]];
  readonly positions: number[];
}

/** A read that waits longer, for a leader or for another transaction, continues in a transaction. */
const TIMEOUT_MS = 500;

/** `given`: the timestamp to read at; default: a new one, which is passed to `taken`. Fails as the oracle does. */
export function readOnce(
  { link, timestamps }: ReadOnceOptions,
  keys: readonly Uint8Array[],
  given: Timestamp | undefined,
  taken: (at: Timestamp) => void,
): Promise<ReadResponse | undefined> {
  return new Promise((resolve, reject) => {
    const parts = partsOf(link, keys);
    const values = new Array<Uint8Array | undefined>(keys.length).fill(undefined);
    let open = parts.length;
    const received = (at: Timestamp, { positions }: Part, response: TabletResponse): void => {
      if (response.type !== "values" || response.values.length < positions.length) return resolve(undefined);
      for (const [i, position] of positions.entries()) values[position] = response.values[i]?.value;
      if (--open === 0) resolve({ type: "values", values, at });
    };
    const readAt = (at: Timestamp, responses?: FreshRead["responses"]): void => {
      if (given === undefined) taken(at);
      if (open === 0) resolve({ type: "values", values, at });
      for (const [i, part] of parts.entries()) {
        const prefetched = responses?.[i];
        if (prefetched !== undefined) received(at, part, prefetched);
        else link.send(part.keys[0], { ...part, at }, TIMEOUT_MS, (response) => received(at, part, response));
      }
    };
    const wasRead = (read: FreshRead | undefined): void => {
      if (read === undefined) timestamps.take(1).then(readAt, reject);
      else readAt(read.at, read.responses);
    };
    if (given !== undefined) readAt(given);
    else if (link.readFresh?.(parts, wasRead) !== true) wasRead(undefined);
  });
}

function partsOf({ routing }: TabletLink, keys: readonly Uint8Array[]): readonly Part[] {
  const parts: Part[] = [];
  const tablets: string[] = [];
  for (const [position, key] of keys.entries()) {
    const { tablet } = routing.at(key);
    const part = parts[tablets.indexOf(tablet)];
    if (part === undefined) {
      tablets.push(tablet);
      parts.push({ type: "read", at: TIMESTAMP_ZERO, keys: [key], transaction: undefined, positions: [position] });
    } else {
      part.keys.push(key);
      part.positions.push(position);
    }
  }
  return parts;
}
