/** Targets with one fault each, which the engine must detect. The fault needs an input that only a mutation produces. */
import { setImmediate as nextIteration } from "node:timers/promises";
import { mutateText } from "./mutate.ts";
import { checkMessage, type Probe, type Target } from "./target.ts";

function planted(fault: (probe: Probe, state: { isServing: boolean }) => unknown): Target {
  return (probe) => {
    const state = { isServing: true };
    return Promise.resolve({
      run: async (random) => {
        const input = mutateText(random, "limit 10");
        probe.sending(input);
        if (input === "limit -1") await fault(probe, state);
        return { isAccepted: /^limit \d+$/.test(input), name: String(input.length) };
      },
      check: () => (state.isServing ? Promise.resolve() : Promise.reject(new Error("no longer serving"))),
      close: () => Promise.resolve(),
    });
  };
}

export const correct = planted(() => undefined);
export const throws = planted(() => new Array<number>(-1));
export const leaksError = planted(() => checkMessage("Cannot list: Invalid array length"));
export const logsError = planted((probe) => probe.fault("the node logs an error"));
export const stopsServing = planted((_, state) => (state.isServing = false));
export const hangs = planted(() => new Promise(() => undefined));
export const allocates = planted(() => Buffer.alloc(process.resourceUsage().maxRSS * 1024, 1));
export const crashes = planted(async () => {
  void Promise.reject(new Error("an assertion"));
  for (;;) await nextIteration();
});
export const spins = planted(() => {
  for (;;);
});
