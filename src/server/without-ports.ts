/** Support for a node that opens no TCP port: `start({ listen: false })`. */
import { TIMER_MS_MAX } from "../base/timer-limit.ts";
import type { Network } from "../ports/network.ts";

/** Accepts no connections, for a cluster of one. A timer keeps the process alive, as a listener would. */
export function withoutListening(network: Network): Network {
  return {
    dial: (address, options) => network.dial(address, options),
    listen: (address) => {
      const keepAlive = setInterval(() => undefined, TIMER_MS_MAX);
      return Promise.resolve({ address, close: () => Promise.resolve(clearInterval(keepAlive)) });
    },
  };
}
