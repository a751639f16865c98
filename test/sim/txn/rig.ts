/** A small simulated cluster for one test: two gateways, three tablets, and a hook on each message. */
import { assert } from "../../../src/base/assert.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { defaultCoordinatorOptions } from "../../../src/txn/gateway/coordinator.ts";
import type { TransactionOptions } from "../../../src/txn/gateway/transaction.ts";
import type { TabletRequest } from "../../../src/txn/tablet-protocol.ts";
import { readAll, writeAll } from "../../../src/txn/testing/programs.ts";
import { type CrashPoint, TxnWorld, type WorldOptions } from "../../../src/txn/testing/txn-world.ts";
import type { Program, RunEnd, WorldGateway } from "../../../src/txn/testing/world-gateway.ts";
import type { WorldTablet } from "../../../src/txn/testing/world-tablet.ts";

export type Form = "plain" | "staged";
export const forms: readonly Form[] = ["plain", "staged"];

export interface StoryOptions extends Partial<Omit<WorldOptions, "transaction">> {
  readonly form?: Form;
  readonly transaction?: Partial<TransactionOptions>;
}

/** Three tablets, for keys from a, m and t on, and two gateways. */
export class Story {
  readonly world: TxnWorld;
  readonly sent: TabletRequest[] = [];
  /** Called before each message that a gateway sends. */
  onSend: (request: TabletRequest, gateway: WorldGateway) => void = () => {};
  onWrite: (tablet: WorldTablet, when: "proposed" | "applied") => void = () => {};

  constructor({ form = "plain", transaction, ...options }: StoryOptions = {}) {
    const commit = { ...defaultCoordinatorOptions, form, commitMs: 2_000, cleanupMs: 2_000, ...transaction?.commit };
    this.world = new TxnWorld({
      seed: 1,
      splits: ["m", "t"],
      gateways: 2,
      ...options,
      transaction: { ...transaction, commit },
      at: (point) => this.#at(point),
    });
  }

  #at(point: CrashPoint): void {
    if (point.type === "write") return this.onWrite(point.tablet, point.when);
    this.sent.push(point.request);
    this.onSend(point.request, point.gateway);
  }

  gateway(number = 0): WorldGateway {
    const gateway = this.world.gateways[number];
    assert(gateway !== undefined, "a gateway of the story", { number });
    return gateway;
  }

  tablet(key: string): WorldTablet {
    return this.world.tabletAt(utf8(key));
  }

  /** Begins a transaction. The returned object shows its end later. */
  begin(
    program: Program,
    { gateway = 0, ...options }: Partial<TransactionOptions> & { gateway?: number } = {},
  ): { end: RunEnd["outcome"] | undefined; endMs: number } {
    const seen: { end: RunEnd["outcome"] | undefined; endMs: number } = { end: undefined, endMs: 0 };
    this.gateway(gateway).run(
      program,
      ({ outcome }) => {
        seen.end ??= outcome;
        if (seen.endMs === 0) seen.endMs = this.world.nowMs;
      },
      options,
    );
    return seen;
  }

  /** Runs one transaction to its end. */
  run(program: Program, options: Partial<TransactionOptions> & { gateway?: number } = {}): RunEnd["outcome"] {
    const seen = this.begin(program, options);
    this.world.run(this.world.nowMs + 20_000, () => seen.end !== undefined);
    assert(seen.end !== undefined, "the transaction ended");
    return seen.end;
  }

  put(values: Readonly<Record<string, unknown>>): void {
    const end = this.run(writeAll(values), { gateway: 1 });
    assert(end.type === "committed", "the beginning is written", end);
    this.world.settle();
  }

  get(keys: readonly string[]): readonly unknown[] {
    let values: readonly unknown[] | undefined;
    for (let tries = 0; tries < 5 && values === undefined; tries++) {
      this.run(
        readAll(keys, (found) => {
          values = found;
        }),
        { gateway: 1 },
      );
    }
    assert(values !== undefined, "it can be read");
    return values;
  }

  wait(ms: number): void {
    this.world.run(this.world.nowMs + ms);
  }

  count(type: TabletRequest["type"]): number {
    return this.sent.filter((request) => request.type === type).length;
  }
}
