/** The saga that `sagas.test.ts` starts and `saga-worker.ts` executes. */
import { type Saga, SagaAbort, saga } from "../../../src/saga.ts";

export interface Order {
  readonly isRefused: boolean;
  readonly waitMs: number;
}

export type CallService = (what: string, key: string, signal: AbortSignal) => Promise<void>;

export const orderSteps: readonly string[] = ["reserve", "charge", "ship"];

export function orderWith(call: CallService): Saga<Order, string> {
  return saga("order", async (ctx, { isRefused, waitMs }: Order) => {
    for (const what of orderSteps) {
      await ctx.step(what, ({ key, signal }) => call(what, key, signal), {
        compensate: ({ key, signal }) => call(`undo-${what}`, key, signal),
        retry: { initialDelayMs: 50, maxDelayMs: 500 },
        timeoutMs: 10_000,
      });
      await ctx.sleep(waitMs);
    }
    if (isRefused) throw new SagaAbort("nobody is at home");
    return "shipped";
  });
}
