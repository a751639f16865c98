/** Gateways and databases over in-memory tablets, for tests. Each gateway simulates a separate process. */
import { Prng } from "../../base/prng.ts";
import type { Random } from "../../ports/random.ts";
import { Gateway, type GatewayOptions } from "../../txn/gateway/gateway.ts";
import { MemoryLink } from "../../txn/testing/memory-link.ts";
import type { TxnLimits } from "../../txn/txn-limits.ts";
import { type Database, openDatabase } from "../database.ts";
import { jsonValues } from "../value-codec.ts";

export class MemoryCluster {
  readonly link: MemoryLink;
  readonly gateway: Gateway;
  readonly db: Database;
  readonly #prng = new Prng(1);
  #processes = 0;

  constructor(splits: readonly string[] = [], options: Partial<GatewayOptions> = {}, limits?: TxnLimits) {
    this.link = new MemoryLink(splits, limits);
    this.gateway = this.newGateway(options);
    this.db = this.databaseOf(this.gateway);
  }

  newGateway(options: Partial<GatewayOptions> = {}): Gateway {
    const { link } = this;
    const process = ++this.#processes;
    const gateway = new Gateway({ process, link, timestamps: link, clock: link.clock, ...options });
    link.listen(process, (message) => gateway.receive(message));
    return gateway;
  }

  /** Includes the reserved rows, so that tests of files, sagas and jobs can inspect theirs. */
  databaseOf(gateway: Gateway): Database {
    const random: Random = {
      unit: () => this.#prng.unit(),
      below: (bound) => this.#prng.below(bound),
      bytes: (length) => new Uint8Array(length),
    };
    return openDatabase(gateway, { clock: this.link.clock, random }).withValues(jsonValues, "reserved");
  }

  /** Advances the clock until `work` has ended. */
  until<T>(work: T | Promise<T>): Promise<T> {
    return this.link.until(work);
  }

  /** The error that `work` fails with. */
  async failureOf(work: unknown): Promise<unknown> {
    return await this.until(
      Promise.resolve(work).then(
        (value) => new Error(`it did not fail: ${JSON.stringify(value)}`),
        (error: unknown) => error,
      ),
    );
  }

  /** All items, while the clock advances. */
  collect<T>(items: AsyncIterable<T>): Promise<readonly T[]> {
    return this.until(collected(items));
  }

  pass(ms: number): Promise<void> {
    return this.link.clock.advance(ms);
  }
}

export async function collected<T>(items: AsyncIterable<T>): Promise<readonly T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}
