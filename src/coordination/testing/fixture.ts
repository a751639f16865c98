/** The coordination services on a single-replica group, with a manual clock. */
import { utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { defaultLimits, type Limits } from "../../config/limits.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { ObservedEvent } from "../../ports/observer.ts";
import { seededRandom } from "../../ports/random.ts";
import { ManualClock, settle } from "../../sim/testing/manual-clock.ts";
import type { ReaderThread } from "../../storage/engine/reader-thread.ts";
import { Coordination, type CoordinationOptions } from "../coordination.ts";
import { PutRequest, RangeRequest, WatchCreateRequest, type WatchRequest, type WatchResponse } from "../messages.ts";
import { Store, type StoreQuery, type StoreQueryResult } from "../store/store.ts";
import type { StoreResult } from "../store/store-result.ts";
import type { WatchListener, WatchStream } from "../watch/watch-stream.ts";
import { LocalGroup } from "./local-group.ts";
import { MapEngine } from "./map-engine.ts";

export interface FixtureOptions {
  readonly limits?: Partial<Limits>;
  readonly coordination?: Partial<CoordinationOptions>;
  /** Default: a new one, with slices of the real size. */
  readonly clock?: ManualClock;
  /** Starts the reader threads of the engine. Default: it has none. */
  readonly startReader?: (engine: MapEngine) => ReaderThread;
}

export class Fixture {
  readonly clock: ManualClock;
  readonly engine: MapEngine;
  readonly store: Store;
  readonly group: LocalGroup<StoreResult, StoreQuery, StoreQueryResult>;
  readonly coordination: Coordination;
  readonly observed: ObservedEvent[] = [];

  constructor(kernels: Kernels, options: FixtureOptions = {}) {
    const { clock = new ManualClock() } = options;
    this.clock = clock;
    const engine = new MapEngine(kernels);
    const { startReader } = options;
    if (startReader !== undefined) Object.assign(engine, { startReader: () => startReader(engine) });
    this.engine = engine;
    const observer = { observe: (event: ObservedEvent): unknown => this.observed.push(event) };
    this.store = new Store({ engine, kernels, clock, observer });
    this.group = new LocalGroup({ machine: this.store, clock });
    this.coordination = new Coordination({
      handle: this.group,
      store: this.store,
      ports: { clock, random: seededRandom(new Prng(7)), observer, kernels },
      clusterId: 42n,
      limits: { ...defaultLimits, ...options.limits },
      electionMs: 500,
      callTimeoutMs: 5_000,
      ...options.coordination,
    });
  }

  async put(key: string, value = "", more: Partial<PutRequest> = {}): Promise<number> {
    const response = await this.coordination.kv.put(PutRequest.make({ key: utf8(key), value: utf8(value), ...more }));
    return response.header?.revision ?? 0;
  }

  /** The values of the keys that begin with `prefix`, sorted by key. */
  async values(prefix: string): Promise<string[]> {
    const key = utf8(prefix);
    const rangeEnd = key.slice();
    rangeEnd[rangeEnd.length - 1] = (rangeEnd[rangeEnd.length - 1] ?? 0) + 1;
    const { kvs } = await this.coordination.kv.range(RangeRequest.make({ key, rangeEnd }));
    return kvs.map((kv) => new TextDecoder().decode(kv.value));
  }

  watch(more: Partial<WatchListener> = {}): RecordedWatch {
    return new RecordedWatch(this.coordination, more);
  }
}

export class RecordedWatch {
  readonly responses: WatchResponse[] = [];
  readonly failures: unknown[] = [];
  readonly stream: WatchStream;

  constructor(coordination: Coordination, more: Partial<WatchListener>) {
    this.stream = coordination.watches.open({
      onResponse: (response) => {
        this.responses.push(response);
        more.onResponse?.(response);
      },
      onFailure: (error) => {
        this.failures.push(error);
        more.onFailure?.(error);
      },
      account: more.account,
      ...(more.prepare && { prepare: more.prepare }),
      ...(more.hasSpace && { hasSpace: more.hasSpace }),
    });
  }

  create(request: Partial<WatchCreateRequest>): this {
    return this.send({ type: "createRequest", value: WatchCreateRequest.make(request) });
  }
  cancel(watchId: number): this {
    return this.send({ type: "cancelRequest", value: { watchId } });
  }
  progress(): this {
    return this.send({ type: "progressRequest", value: {} });
  }
  send(requestUnion: WatchRequest["requestUnion"]): this {
    this.stream.request({ requestUnion });
    return this;
  }

  /** The responses since the last call, one line each: `id@revision` and the events. */
  async lines(): Promise<string[]> {
    await settle();
    return this.responses.splice(0).map(line);
  }
}

export function line(response: WatchResponse): string {
  const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
  const events = response.events.map((event) => {
    const kv = event.kv;
    const before = event.prevKv === undefined ? "" : `(${text(event.prevKv.value)})`;
    const what = event.type === 1 ? "-" : `=${text(kv?.value ?? new Uint8Array(0))}`;
    return `${kv?.modRevision}:${text(kv?.key ?? new Uint8Array(0))}${what}${before}`;
  });
  const flags = [
    response.created ? "created" : "",
    response.canceled ? "canceled" : "",
    response.compactRevision === 0 ? "" : `compacted ${response.compactRevision}`,
    response.cancelReason,
    response.fragment ? "more" : "",
  ].filter((flag) => flag !== "");
  return [`${response.watchId}@${response.header?.revision}`, ...flags, ...events].join(" ");
}
