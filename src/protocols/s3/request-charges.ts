/** Charges an S3 request to its caller (`client-budget.ts`): its connection, its body, and a large response. */
import type { Duplex } from "node:stream";
import { accountOf } from "../../access/principal.ts";
import { type Account, Holding } from "../../base/ledger.ts";
import type { S3Caller } from "../../services/files/permission.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import {
  type ClientBudget,
  DOWNLOAD_BYTES_MAX,
  SMALL_REQUEST_BYTES,
  SMALL_RESPONSE_BYTES,
  UPLOAD_BYTES_MAX,
} from "../client-budget.ts";
import { chargeConnectionTo } from "../client-connections.ts";
import type { ByteSource, S3Response } from "./s3-request.ts";

const slowDown = (reason: string): S3Error => new S3Error("SlowDown", `Cannot serve the request: ${reason}`);

export class RequestCharges {
  readonly #budget: ClientBudget;
  readonly #socket: Duplex;
  #account: Account | undefined;
  #holding: Holding | undefined;

  constructor(budget: ClientBudget, socket: Duplex) {
    this.#budget = budget;
    this.#socket = socket;
  }

  /** Called before any of the body is read. Throws SlowDown. */
  admit({ principal, access }: S3Caller): void {
    this.#account = accountOf(principal);
    const rejection = chargeConnectionTo(this.#socket, principal, access);
    if (rejection !== undefined) throw slowDown(rejection);
  }

  /** A `document` is kept in memory as a whole. The result's `next` fails with SlowDown. */
  receive(body: ByteSource, type: "document" | "upload"): ByteSource {
    const resource = type === "document" ? this.#budget.pending : this.#budget.transfers;
    const bytesMax = type === "document" ? Number.POSITIVE_INFINITY : UPLOAD_BYTES_MAX;
    let bytes = 0;
    const charge = (part: Uint8Array | undefined): Uint8Array | undefined => {
      bytes += part?.length ?? 0;
      if (bytes <= SMALL_REQUEST_BYTES || this.#account === undefined) return part;
      const holding = (this.#holding ??= new Holding(resource, this.#account));
      if (!holding.tryAcquire(bytes - holding.used)) throw slowDown(resource.explain(holding.account));
      return part;
    };
    return { next: () => (bytes < bytesMax ? body.next().then(charge) : body.next()) };
  }

  /**
   * Replaces the charge for the request by that for its response. Returns the error to send instead, if any. Only reads
   * and the results of deletions are long, and both may be repeated.
   */
  respond(body: S3Response["body"] = ""): S3Error | undefined {
    this.close();
    const isWhole = typeof body === "string" || body instanceof Uint8Array;
    const bytes = isWhole ? body.length : Math.min(body.byteCount, DOWNLOAD_BYTES_MAX);
    const account = this.#account;
    if (bytes <= SMALL_RESPONSE_BYTES || account === undefined) return undefined;
    const resource = isWhole ? this.#budget.unread : this.#budget.transfers;
    if (!resource.admits(account)) {
      if (!isWhole) void body.parts[Symbol.asyncIterator]().return?.();
      return slowDown(resource.explain(account));
    }
    this.#holding = new Holding(resource, account);
    this.#holding.charge(bytes);
    return undefined;
  }

  /** The response has been sent, or its connection has closed. */
  close(): void {
    this.#holding?.close();
  }
}
