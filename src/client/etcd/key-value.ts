/**
 * The `KeyValue` interface of `node.kv` and `connect().kv`: etcd's keys and values as UTF-8 strings.
 * Source  etcd documentation, "API guarantees" (linearizable reads; ordered, gapless and resumable watches).
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { endedByReturn } from "../../base/ended-by-return.ts";
import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { EtcdError } from "../../coordination/etcd-error.ts";
import * as m from "../../coordination/messages.ts";
import type { Clock } from "../../ports/clock.ts";
import { Deadline, type WaitOptions, waitOptionNames, withDeadline } from "../../ports/deadline.ts";

export interface KvEntry {
  readonly key: string;
  readonly value: string;
  /** The revision of the key's latest write. */
  readonly revision: number;
}

/** A key that expires is reported as deleted. */
export type KvEvent =
  ({ readonly type: "put" } & KvEntry) | { readonly type: "delete"; readonly key: string; readonly revision: number };

export interface KvPutOptions extends WaitOptions {
  /**
   * The key is deleted after this time, unless it is written again. The time is rounded up to whole seconds and to the
   * cluster's minimum lease TTL. Default: the key does not expire.
   */
  readonly ttlMs?: number;
}

export interface KvWatchOptions extends WaitOptions {
  /** Also reports earlier changes, from this revision on. Default: only changes after the call. */
  readonly fromRevision?: number;
}

/** Methods fail with `EtcdError`, or with AlthingError REQUEST_INVALID, ABORTED, TIMEOUT, CLOSED or UNREACHABLE. */
export interface KeyValue {
  /** Resolves with the new revision when the write is durable on a majority of nodes. */
  put(key: string, value: string, options?: KvPutOptions): Promise<number>;
  /** Linearizable: sees every write that was acknowledged before the call. */
  get(key: string, options?: WaitOptions): Promise<string | undefined>;
  /** Resolves with true if the key existed. */
  delete(key: string, options?: WaitOptions): Promise<boolean>;
  /** All keys that start with `prefix`, in byte order and at one revision. `timeoutMs` applies to each page. */
  list(prefix?: string, options?: WaitOptions): AsyncGenerator<KvEntry, void, undefined>;
  /**
   * Resolves with every later change of the keys that start with `prefix`, in order. `timeoutMs` applies to this call;
   * `signal` also ends the iteration, with ABORTED. The iteration fails with COMPACTED if history that it needs is
   * compacted.
   */
  watch(prefix: string, options?: KvWatchOptions): Promise<AsyncGenerator<KvEvent, void, undefined>>;
}

type Call<Request, Response> = (
  request: Request,
  options?: { readonly signal?: AbortSignal; readonly timeoutMs?: number },
) => Promise<Response>;

/** The etcd calls below `KeyValue`. */
export interface KvService {
  readonly range: Call<m.RangeRequest, m.RangeResponse>;
  readonly put: Call<m.PutRequest, m.PutResponse>;
  readonly deleteRange: Call<m.DeleteRangeRequest, m.DeleteRangeResponse>;
  readonly grant: Call<m.LeaseGrantRequest, m.LeaseGrantResponse>;
  /** Ends when the signal is aborted, or when the stream broke and should be opened again. */
  watch(request: m.WatchRequest, signal: AbortSignal): AsyncIterable<m.WatchResponse>;
}

const PAGE_KEYS = 256;
const putOptionNames = ["ttlMs", ...waitOptionNames];

export class KvClient implements KeyValue {
  readonly #service: KvService;
  readonly #clock: Clock;

  constructor(service: KvService, clock: Clock) {
    this.#service = service;
    this.#clock = clock;
  }

  async put(key: string, value: string, options?: KvPutOptions): Promise<number> {
    checkKnownOptions("put", options, putOptionNames);
    const fields = { key: bytesOf("put", "key", key), value: bytesOf("put", "value", value) };
    const put = options?.ttlMs === undefined ? this.#service.put : this.#putWithTtl(options.ttlMs);
    return (await this.#call("put", put, m.PutRequest.make(fields), options)).header?.revision ?? 0;
  }

  async get(key: string, options?: WaitOptions): Promise<string | undefined> {
    checkKnownOptions("get", options, waitOptionNames);
    const request = m.RangeRequest.make({ key: bytesOf("get", "key", key) });
    const [found] = (await this.#call("get", this.#service.range, request, options)).kvs;
    return found === undefined ? undefined : fromUtf8(found.value);
  }

  async delete(key: string, options?: WaitOptions): Promise<boolean> {
    checkKnownOptions("delete", options, waitOptionNames);
    const request = m.DeleteRangeRequest.make({ key: bytesOf("delete", "key", key) });
    return (await this.#call("delete", this.#service.deleteRange, request, options)).deleted > 0;
  }

  async *list(prefix = "", options?: WaitOptions): AsyncGenerator<KvEntry, void, undefined> {
    checkKnownOptions("list", options, waitOptionNames);
    let request = m.RangeRequest.make({ ...rangeOf("list", prefix), limit: PAGE_KEYS });
    for (;;) {
      const { header, kvs, more } = await this.#call("list", this.#service.range, request, options);
      yield* kvs.map(entryOf);
      const last = kvs.at(-1);
      if (!more || last === undefined) return;
      const revision = request.revision === 0 ? (header?.revision ?? 0) : request.revision;
      request = { ...request, key: Uint8Array.from([...last.key, 0]), revision };
    }
  }

  async watch(prefix: string, options: KvWatchOptions = {}): Promise<AsyncGenerator<KvEvent, void, undefined>> {
    checkKnownOptions("watch", options, ["fromRevision", ...waitOptionNames]);
    const { fromRevision, signal } = options;
    if (fromRevision !== undefined && !(Number.isSafeInteger(fromRevision) && fromRevision >= 1))
      throw invalid("watch", "fromRevision must be a positive integer");
    const range = rangeOf("watch", prefix);
    // The revision fixes the start, so no change is lost although the stream opens only when the iteration begins.
    const request = m.RangeRequest.make({ key: range.key, countOnly: true });
    const { header } = await this.#call("watch", this.#service.range, request, options);
    const from = fromRevision ?? (header?.revision ?? 0) + 1;
    return endedByReturn((returned) => this.#events(range, from, signal, returned));
  }

  async *#events(
    range: Range,
    from: number,
    signal: AbortSignal | undefined,
    returned: AbortSignal,
  ): AsyncGenerator<KvEvent, void, undefined> {
    const deadline = new Deadline(this.#clock, "watch", { signal });
    const ended = AbortSignal.any([deadline.signal, returned]);
    try {
      for (let next = from; !ended.aborted;) {
        const value = m.WatchCreateRequest.make({ ...range, startRevision: next, progressNotify: true });
        const request = m.WatchRequest.make({ requestUnion: { type: "createRequest", value } });
        for await (const response of this.#service.watch(request, ended)) {
          if (response.compactRevision > 0) throw new EtcdError("COMPACTED");
          if (response.canceled) throw invalid("watch", response.cancelReason);
          if (response.created) continue;
          // A response without events is a progress notification: nothing has changed up to its revision.
          next = Math.max(next, (response.events.at(-1)?.kv?.modRevision ?? response.header?.revision ?? 0) + 1);
          for (const { type, kv } of response.events) {
            deadline.signal.throwIfAborted();
            if (kv === undefined) continue;
            if (type === m.EventType.PUT) yield { type: "put", ...entryOf(kv) };
            else yield { type: "delete", key: fromUtf8(kv.key), revision: kv.modRevision };
          }
        }
      }
      deadline.signal.throwIfAborted();
    } finally {
      deadline.close();
    }
  }

  /** Each such write has its own lease. */
  #putWithTtl(ttlMs: number): KvService["put"] {
    if (!(Number.isFinite(ttlMs) && ttlMs > 0)) throw invalid("put", "ttlMs must be a positive number");
    return async (request, options) => {
      const { id } = await this.#service.grant(
        { id: 0n, ttl: Math.ceil(Math.min(ttlMs, Number.MAX_SAFE_INTEGER) / 1_000) },
        options,
      );
      return await this.#service.put({ ...request, lease: id }, options);
    };
  }

  /** `timeoutMs` is passed on too, because it replaces the service's default timeout. */
  #call<Request, Response>(
    action: string,
    call: Call<Request, Response>,
    request: Request,
    options: WaitOptions | undefined,
  ): Promise<Response> {
    if (options === undefined) return call(request);
    const { timeoutMs } = options;
    return withDeadline(this.#clock, action, options, (signal) =>
      call(request, { ...(signal === undefined ? {} : { signal }), ...(timeoutMs === undefined ? {} : { timeoutMs }) }),
    );
  }
}

type Range = Pick<m.RangeRequest, "key" | "rangeEnd">;

/** UTF-8 has no byte 0xff, so the last byte can always be incremented. A zero byte stands for an open end. */
function rangeOf(action: string, prefix: string): Range {
  const key = bytesOf(action, "prefix", prefix);
  if (key.length === 0) return { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
  return { key, rangeEnd: key.map((byte, i) => (i === key.length - 1 ? byte + 1 : byte)) };
}

const entryOf = ({ key, value, modRevision }: m.KeyValue): KvEntry => ({
  key: fromUtf8(key),
  value: fromUtf8(value),
  revision: modRevision,
});

const invalid = (action: string, reason: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${reason}`);

/** A JavaScript caller can pass anything, and a number would silently become a string or an empty value. */
function bytesOf(action: string, name: string, value: unknown): Uint8Array {
  if (typeof value === "string") {
    // UTF-8 would replace it, so that different keys became one.
    if (!value.isWellFormed()) throw invalid(action, `the ${name} contains a lone surrogate`);
    return utf8(value);
  }
  const kind =
    value === undefined || value === null ? value : typeof value === "object" ? "an object" : `a ${typeof value}`;
  throw invalid(action, `the ${name} must be a string, not ${kind}`);
}
