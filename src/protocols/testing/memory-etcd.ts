/**
 * A simple etcd service in memory, for tests of the protocols alone: keys with revisions in a map, watches on exact
 * keys, and a fixed response for every other call. The real data model is tested in `coordination/`.
 */
import { EtcdError } from "../../coordination/etcd-error.ts";
import * as m from "../../coordination/messages.ts";
import type { WatchListener, WatchStream } from "../../coordination/watch/watch-stream.ts";
import type { EtcdBackend } from "../etcd/services.ts";

type Done = (error: unknown, response: Uint8Array | undefined) => void;

export interface MemoryEtcd extends EtcdBackend {
  /** How often watch streams were paused and resumed, and how many are open. */
  readonly watchStats: { pauses: number; resumes: number; open: number };
  /** Writes a key as another client would. */
  put(request: m.PutRequest): m.PutResponse;
  /** Makes the next call of any kind fail. */
  failNext(error: Error): void;
}

export function memoryEtcd(): MemoryEtcd {
  const store = new Map<string, m.KeyValue>();
  const watchers = new Set<{ readonly key: string; readonly notify: (event: m.Event) => void }>();
  const watchStats = { pauses: 0, resumes: 0, open: 0 };
  let revision = 1;
  let failure: Error | undefined;

  const header = (): m.ResponseHeader => ({ clusterId: 1n, memberId: 2n, revision, raftTerm: 3 });
  const name = (key: Uint8Array): string => Buffer.from(key).toString("latin1");
  const check = (): void => {
    if (failure === undefined) return;
    const error = failure;
    failure = undefined;
    throw error;
  };
  const put = (request: m.PutRequest): m.PutResponse => {
    check();
    if (request.key.length === 0) throw new EtcdError("EMPTY_KEY");
    const key = name(request.key);
    const before = store.get(key);
    revision++;
    const kv = m.KeyValue.make({
      key: request.key.slice(),
      value: request.value.slice(),
      createRevision: before?.createRevision ?? revision,
      modRevision: revision,
      version: (before?.version ?? 0) + 1,
      lease: request.lease,
    });
    store.set(key, kv);
    for (const watcher of watchers) if (watcher.key === key) watcher.notify(m.Event.make({ kv }));
    return m.PutResponse.make({
      header: header(),
      ...(request.prevKv && before !== undefined ? { prevKv: before } : {}),
    });
  };
  const range = (request: m.RangeRequest): m.RangeResponse => {
    check();
    if (request.key.length === 0) throw new EtcdError("EMPTY_KEY");
    if (request.revision > revision) throw new EtcdError("FUTURE_REVISION");
    const kv = store.get(name(request.key));
    return m.RangeResponse.make({
      header: header(),
      kvs: kv === undefined ? [] : [kv],
      count: kv === undefined ? 0 : 1,
    });
  };
  const later = (work: () => Uint8Array, done: Done): void => {
    queueMicrotask(() => {
      let response: Uint8Array;
      try {
        response = work();
      } catch (error) {
        done(error, undefined);
        return;
      }
      done(undefined, response);
    });
  };
  /** A call that responds with a header and defaults. */
  const headerOnly =
    <T>(response: { make(fields: { header: m.ResponseHeader }): T }) =>
    async (): Promise<T> => {
      check();
      return response.make({ header: header() });
    };

  const openStream = ({ onResponse }: WatchListener): WatchStream => {
    const mine = new Set<{ readonly key: string; readonly notify: (event: m.Event) => void }>();
    const queue: m.WatchResponse[] = [];
    let paused = false;
    watchStats.open++;
    const deliver = (response: m.WatchResponse): void => {
      if (paused) queue.push(response);
      else onResponse(response);
    };
    const stream: WatchStream = {
      request: ({ requestUnion }) => {
        // Responses to requests are sent even while paused.
        if (requestUnion?.type === "progressRequest")
          onResponse(m.WatchResponse.make({ header: header(), watchId: -1 }));
        if (requestUnion?.type !== "createRequest") return;
        const watchId = mine.size;
        onResponse(m.WatchResponse.make({ header: header(), watchId, created: true }));
        const watcher = {
          key: name(requestUnion.value?.key ?? new Uint8Array(0)),
          notify: (event: m.Event) => deliver(m.WatchResponse.make({ header: header(), watchId, events: [event] })),
        };
        mine.add(watcher);
        watchers.add(watcher);
      },
      pause: () => {
        paused = true;
        watchStats.pauses++;
      },
      resume: () => {
        paused = false;
        watchStats.resumes++;
        while (!paused && queue.length > 0) onResponse(queue.shift() as m.WatchResponse);
      },
      close: () => {
        for (const watcher of mine) watchers.delete(watcher);
        watchStats.open--;
      },
    };
    return stream;
  };

  return {
    watchStats,
    put,
    failNext: (error) => {
      failure = error;
    },
    kv: {
      putBytes: (bytes, done, headroom) => {
        const request = m.PutRequest.decode(bytes);
        later(() => m.PutResponse.encode(put(request), headroom), done);
      },
      rangeBytes: (bytes, done, headroom) => {
        const request = m.RangeRequest.decode(bytes);
        later(() => m.RangeResponse.encode(range(request), headroom), done);
      },
      deleteRangeBytes: async (request, _, { reply, headroom }) => {
        const existed = store.delete(name(request.key));
        if (existed) revision++;
        reply(m.DeleteRangeResponse.encode({ header: header(), deleted: existed ? 1 : 0 }, headroom), []);
      },
      txnBytes: async (request, _, { reply, headroom }) => {
        check();
        if (request.success.length > 128) throw new EtcdError("TOO_MANY_OPS");
        const responses = request.success.map((op): m.ResponseOp => {
          switch (op.request?.type) {
            case "requestPut":
              return { response: { type: "responsePut", value: put(op.request.value) } };
            case "requestRange":
              return { response: { type: "responseRange", value: range(op.request.value) } };
            default:
              return { response: undefined };
          }
        });
        reply(m.TxnResponse.encode({ header: header(), succeeded: true, responses }, headroom), []);
      },
      compact: headerOnly(m.CompactionResponse),
    },
    watches: { open: openStream },
    leases: {
      grant: async ({ id, ttl }) => m.LeaseGrantResponse.make({ header: header(), id: id === 0n ? 77n : id, ttl }),
      revoke: async () => {
        throw new EtcdError("LEASE_NOT_FOUND");
      },
      keepAlive: async ({ id }) => {
        check();
        return m.LeaseKeepAliveResponse.make({ header: header(), id, ttl: id === 8n ? 0 : 100 });
      },
      timeToLive: async ({ id }) => m.LeaseTimeToLiveResponse.make({ header: header(), id, ttl: -1 }),
      list: headerOnly(m.LeaseLeasesResponse),
      find: () => undefined,
    },
    locks: {
      lock: (request, options) =>
        new Promise((resolve, reject) => {
          if (name(request.name) === "free") {
            resolve(m.LockResponse.make({ header: header(), key: request.name.slice() }));
          }
          options?.signal?.addEventListener("abort", () => {
            watchStats.pauses = -1; // shows the test that the call was cancelled
            reject(new EtcdError("ABORTED"));
          });
        }),
      unlock: headerOnly(m.UnlockResponse),
    },
    elections: {
      campaign: headerOnly(m.CampaignResponse),
      proclaim: headerOnly(m.ProclaimResponse),
      leader: async () => {
        throw new EtcdError("ELECTION_NO_LEADER");
      },
      resign: headerOnly(m.ResignResponse),
      observe: async function* () {
        yield m.LeaderResponse.make({ header: header(), kv: m.KeyValue.make({ key: Buffer.from("a") }) });
        yield m.LeaderResponse.make({ header: header(), kv: m.KeyValue.make({ key: Buffer.from("b") }) });
      },
    },
    cluster: {
      list: async () =>
        m.MemberListResponse.make({
          header: header(),
          members: [
            m.Member.make({ id: 2n ** 63n + 5n, name: "n1", peerUrls: ["http://a:1"], clientUrls: ["http://a:2"] }),
          ],
        }),
      add: headerOnly(m.MemberAddResponse),
      remove: headerOnly(m.MemberRemoveResponse),
      update: headerOnly(m.MemberUpdateResponse),
      promote: headerOnly(m.MemberPromoteResponse),
    },
    maintenance: {
      status: async () => m.StatusResponse.make({ header: header(), version: "3.4.31", dbSize: 4096, leader: 2n }),
      hash: async () => m.HashResponse.make({ header: header(), hash: 4_000_000_000 }),
      hashKv: async () => m.HashKVResponse.make({ header: header(), hash: 5 }),
      moveLeader: headerOnly(m.MoveLeaderResponse),
      alarm: async () => m.AlarmResponse.make({ alarms: [{ memberId: 2n, alarm: m.AlarmType.NOSPACE }] }),
      defragment: headerOnly(m.DefragmentResponse),
      snapshot: async function* () {
        yield m.SnapshotResponse.make({ header: header(), blob: new Uint8Array(10) });
      },
      etcdSnapshot: async function* () {
        for (let i = 3; i > 0; i--) {
          yield m.SnapshotResponse.make({
            header: header(),
            remainingBytes: (i - 1) * 50_000,
            blob: new Uint8Array(50_000).fill(i),
          });
        }
      },
    },
  };
}
