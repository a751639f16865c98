/**
 * Charges memory to a user until an HTTP response has been sent: a large response, request body or file transfer.
 *
 * response-memory/checked-when-built. Many requests may have begun before the first response is built. So the limit is
 *     checked when the values are in memory, and not when the request arrives.
 */
import type { ServerResponse } from "node:http";
import { AlthingError } from "../../base/errors.ts";
import { type Account, Holding, type Resource } from "../../base/ledger.ts";
import { DOWNLOAD_BYTES_MAX, SMALL_RESPONSE_BYTES } from "../client-budget.ts";

export class ResponseMemory {
  readonly #holding: Holding;
  readonly #response: ServerResponse;

  constructor(resource: Resource, account: Account, response: ServerResponse) {
    this.#holding = new Holding(resource, account);
    this.#response = response;
  }

  /** The request needs `bytes` in total, and can still fail. Throws GROUP_OVERLOADED. */
  reserve(bytes: number): void {
    const { resource, account, used } = this.#holding;
    if (bytes <= SMALL_RESPONSE_BYTES || bytes <= used) return;
    if (!resource.admits(account)) throw resource.rejection(account, "serve the request");
    this.#hold(bytes);
  }

  /** As `reserve`. If it fails, it ends `source`. */
  async reserveDownload(source: AsyncIterable<Uint8Array>, byteCount: number): Promise<void> {
    try {
      this.reserve(Math.min(byteCount, DOWNLOAD_BYTES_MAX));
    } catch (error) {
      await source[Symbol.asyncIterator]().return?.();
      throw error;
    }
  }

  /** The response of a request that may have changed something. Throws OUTCOME_UNKNOWN, unless it was reserved. */
  reserveAfterEffects(bytes: number): void {
    const { resource, account, used } = this.#holding;
    if (bytes <= SMALL_RESPONSE_BYTES) return;
    if (used > 0 || resource.admits(account)) return this.#hold(bytes);
    const message = `Cannot send the response of a request that was executed: ${resource.explain(account)}`;
    throw new AlthingError("OUTCOME_UNKNOWN", message);
  }

  #hold(bytes: number): void {
    if (this.#response.destroyed) return;
    if (this.#holding.used === 0) this.#response.once("close", () => this.#holding.close());
    this.#holding.charge(bytes - this.#holding.used);
  }
}
