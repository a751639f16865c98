/**
 * Stops the subscribers outside the cluster while its rows are restored. They have seen the old cluster, including the
 * writes that the new one lacks.
 *
 * restore/invalid-slots. Replication slots become invalid. A consumer that simply continued would keep rows that the
 *     new cluster does not have, and never learn of it.
 * restore/no-webhooks. A restore may be a test, next to the running cluster, so it omits the URLs of webhooks. Their
 *     events wait until an administrator sets them again. A recovery keeps them, and encrypts their tokens with the new
 *     cluster secret.
 */
import { BytesError } from "../base/bytes.ts";
import { hasCode } from "../base/errors.ts";
import { CHANGE_ROWS, decodeState, encodeJson } from "../database/changes/log-rows.ts";
import { decodeTuple, encodeTuple } from "../keyspace/tuple.ts";
import { WEBHOOKS, webhookRows } from "../node/events/subscription-rows.ts";
import { type SecretBoxes, withResealedToken } from "../node/events/webhook-tokens.ts";
import type { KeyspaceRows } from "./keyspace-rows.ts";

/** Their names. */
export interface StoppedSubscribers {
  readonly webhooks: readonly string[];
  readonly slots: readonly string[];
}

const WEBHOOK_PREFIX = encodeTuple(WEBHOOKS);
const LOG_PREFIX = encodeTuple([CHANGE_ROWS, "log"]);

export class RestoredSubscribers {
  readonly #omitsWebhooks: boolean;
  readonly #webhooks = new Set<string>();
  readonly #slots = new Set<string>();

  constructor({ omitsWebhooks = false }: { readonly omitsWebhooks?: boolean }) {
    this.#omitsWebhooks = omitsWebhooks;
  }

  /** Complete once all rows were read. */
  get stopped(): StoppedSubscribers {
    return { webhooks: [...this.#webhooks], slots: [...this.#slots] };
  }

  /** `boxes` is undefined if the secret of the old cluster is unknown. */
  rowsOf(rows: KeyspaceRows, boxes: SecretBoxes | undefined): KeyspaceRows {
    return (visitor) =>
      rows((key, keyLength, bytes, start, end) => {
        const isWebhook = startsWith(key, keyLength, WEBHOOK_PREFIX);
        if (isWebhook && this.#omitsWebhooks) {
          const name = ifValid(() => decodeTuple(key.subarray(0, keyLength))[WEBHOOKS.length]);
          if (typeof name === "string") this.#webhooks.add(name); // restore/no-webhooks
          return;
        }
        const resealed = isWebhook && boxes ? ifValid(() => reseal(bytes.subarray(start, end), boxes)) : undefined;
        if (resealed !== undefined) return visitor(key, keyLength, resealed, 0, resealed.length);
        const isLog = startsWith(key, keyLength, LOG_PREFIX);
        const state = isLog ? ifValid(() => decodeState(bytes.subarray(start, end))) : undefined;
        if (state?.owner.kind !== "slot") return visitor(key, keyLength, bytes, start, end);
        this.#slots.add(state.owner.name);
        const invalid = encodeJson({ ...state, isInvalid: true }); // restore/invalid-slots
        visitor(key, keyLength, invalid, 0, invalid.length);
      });
  }
}

function reseal(row: Uint8Array, boxes: SecretBoxes): Uint8Array | undefined {
  const webhook = webhookRows.decode(row);
  const resealed = webhook && withResealedToken(webhook, boxes);
  return resealed && webhookRows.encode(resealed);
}

function startsWith(key: Uint8Array, keyLength: number, prefix: Uint8Array): boolean {
  if (keyLength < prefix.length) return false;
  for (let at = 0; at < prefix.length; at++) if (key[at] !== prefix[at]) return false;
  return true;
}

/** An administrator can write these rows. */
function ifValid<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch (error) {
    if (error instanceof BytesError || hasCode(error, "DATA_CORRUPT")) return undefined;
    throw error;
  }
}
