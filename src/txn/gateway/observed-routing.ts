/**
 * A gateway's tablet map, with the tablets whose requests have failed (commit/contained-outage in `coordinator.ts`).
 * Source  the circuit breaker of Nygard 2007, *Release It!*, chapter 5. Here it only selects a slower commit.
 */
import type { KeyedRequest } from "../retried-request.ts";
import type { Routing, TabletLocation } from "../tablet-link.ts";
import type { TabletResponse } from "../tablet-protocol.ts";

export class ObservedRouting implements Routing {
  /** Reads the map each time, because the link may replace it. */
  readonly #link: { readonly routing: Routing };
  readonly #unresponsive = new Set<string>();

  constructor(link: { readonly routing: Routing }) {
    this.#link = link;
  }

  at(key: Uint8Array): TabletLocation {
    return this.#link.routing.at(key);
  }

  below(end: Uint8Array | undefined): TabletLocation {
    return this.#link.routing.below(end);
  }

  isUnresponsive(key: Uint8Array): boolean {
    return this.#unresponsive.size > 0 && this.#unresponsive.has(this.at(key).tablet);
  }

  observe({ key, request }: KeyedRequest, { type }: TabletResponse): void {
    if (type === "unavailable" || type === "unknown") this.#unresponsive.add(this.at(key).tablet);
    else if (this.#unresponsive.size > 0 && (request.type === "stage" || request.type === "prepare"))
      this.#unresponsive.delete(this.at(key).tablet);
  }
}
