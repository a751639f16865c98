/** Charges an S3 request to its caller (`client-budget.ts`): its connection, its document, and a large response. */
import type { Duplex } from "node:stream";
import { type Account, Holding } from "../../base/ledger.ts";
import { S3Error } from "../aws/s3-error.ts";
import { accountOf, type ClientBudget, SMALL_REQUEST_BYTES, SMALL_RESPONSE_BYTES } from "../client-budget.ts";
import { chargeConnectionTo } from "../client-connections.ts";
import type { ByteSource, S3Caller } from "./s3-request.ts";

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
    const refusal = chargeConnectionTo(this.#socket, principal, access);
    if (refusal !== undefined) throw slowDown(refusal);
  }

  /** For a body that is kept in memory. Its `next` fails with SlowDown. */
  buffered(body: ByteSource): ByteSource {
    const { pending } = this.#budget;
    let bytes = 0;
    return {
      next: async () => {
        const part = await body.next();
        bytes += part?.length ?? 0;
        if (bytes <= SMALL_REQUEST_BYTES || this.#account === undefined) return part;
        const holding = (this.#holding ??= new Holding(pending, this.#account));
        if (!holding.tryAcquire(bytes - holding.used)) throw slowDown(pending.explain(holding.account));
        return part;
      },
    };
  }

  /** Replaces the charge for the request by that for its response. Returns the error to send instead, if any. */
  respond(bytes: number): S3Error | undefined {
    this.close();
    const { unread } = this.#budget;
    if (bytes <= SMALL_RESPONSE_BYTES || this.#account === undefined) return undefined;
    if (!unread.admits(this.#account)) return slowDown(unread.explain(this.#account));
    this.#holding = new Holding(unread, this.#account);
    this.#holding.charge(bytes);
    return undefined;
  }

  /** The response has been sent, or its connection has closed. */
  close(): void {
    this.#holding?.close();
  }
}
