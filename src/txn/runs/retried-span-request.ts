/**
 * An idempotent request to every tablet that overlaps some ranges. It is retried until each part of the ranges has a
 * conclusive response, and is divided again after a split.
 * Source  RFC 9110, section 9.2.2, as in `retried-request.ts`.
 */
import type { KeyRange } from "../../keyspace/key-range.ts";
import { splitRange } from "../gateway/commit-work.ts";
import {
  type FinalResponse,
  type RequestIds,
  RetriedRequest,
  type RetryBackoff,
  type SendEffect,
} from "../retried-request.ts";
import type { Routing } from "../tablet-link.ts";
import type { TabletRequest, TabletResponse } from "../tablet-protocol.ts";

export interface RequestContext {
  readonly routing: Routing;
  readonly ids: RequestIds;
  readonly options: RetryBackoff;
}

/** The ranges of one tablet, ascending. */
type Ranges = readonly [KeyRange, ...KeyRange[]];

/** Divides ascending ranges by tablet. */
export function rangesByTablet(ranges: readonly KeyRange[], routing: Routing): readonly Ranges[] {
  const parts = new Map<string, [KeyRange, ...KeyRange[]]>();
  for (const { location, range } of ranges.flatMap((whole) => splitRange(whole, routing))) {
    const part = parts.get(location.tablet);
    if (part === undefined) parts.set(location.tablet, [range]);
    else part.push(range);
  }
  return [...parts.values()];
}

export const hullOf = (ranges: Ranges): KeyRange => ({ from: ranges[0].from, to: (ranges.at(-1) ?? ranges[0]).to });

export class RetriedSpanRequest {
  readonly #request: (ranges: Ranges) => TabletRequest;
  readonly #context: RequestContext;
  #open: { readonly ranges: Ranges; readonly call: RetriedRequest }[] = [];

  constructor(request: (ranges: Ranges) => TabletRequest, context: RequestContext) {
    this.#request = request;
    this.#context = context;
  }

  get isDone(): boolean {
    return this.#open.length === 0;
  }

  has(id: number): boolean {
    return this.#open.some(({ call }) => call.has(id));
  }

  send(ranges: readonly KeyRange[]): readonly SendEffect[] {
    const { routing, ids, options } = this.#context;
    return rangesByTablet(ranges, routing).map((part) => {
      const call = new RetriedRequest({ key: part[0].from, request: this.#request(part) }, ids, options);
      this.#open.push({ ranges: part, call });
      return call.send();
    });
  }

  onResponse(
    id: number,
    response: TabletResponse,
    nowMs: number,
  ): { readonly final?: FinalResponse; readonly sends: readonly SendEffect[] } {
    const part = this.#open.find(({ call }) => call.has(id));
    if (part === undefined) return { sends: [] };
    const final = part.call.onResponse(id, response, nowMs);
    const isSplit = response.type === "wrong-tablet" && rangesByTablet(part.ranges, this.#context.routing).length > 1;
    if (final !== undefined || isSplit) this.#open = this.#open.filter((other) => other !== part);
    if (final !== undefined) return { final, sends: [] };
    return { sends: isSplit ? this.send(part.ranges) : [] };
  }

  tick(nowMs: number): readonly SendEffect[] {
    return this.#open.flatMap(({ call }) => call.tick(nowMs));
  }
}
