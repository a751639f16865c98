/**
 * The watch cache of Kubernetes' API server, under faults. It serves consistent lists from memory: it asks the cluster
 * for the newest revision, requests progress on its watch every 100 ms until the watch has that revision, and lists its
 * own copy. So the copy must then equal the store at that revision (watch/in-order-once, watch/safe-progress of `watch-hub.ts`). The cache follows the
 * rules of etcd's Go client: after a lost connection it continues behind the revision of the last response.
 */
import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { type KvSimNode, kvRun } from "../../src/cli/simulation/kv-scenario.ts";
import {
  DeleteRangeRequest,
  PutRequest,
  RangeRequest,
  WatchCreateRequest,
  type WatchResponse,
} from "../../src/coordination/messages.ts";
import type { WatchStream } from "../../src/coordination/watch/watch-stream.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { upperLayerEngines } from "../../src/sim/testing/engines.ts";

type Client = SimClient<KvSimNode>;

const WRITERS = 2;
const CACHES = 3;
const ASK_EVERY_MS = 100;
/** After so many requests on one connection without the wanted revision the client tries another node. */
const ROUNDS_MAX = 20;
const registry = { key: utf8("registry/"), rangeEnd: utf8("registry0") };

interface Connection {
  readonly node: number;
  readonly instance: KvSimNode;
  readonly stream: WatchStream;
}

class WatchCache {
  readonly #client: Client;
  /** The changes of each key, oldest first. A deletion has `isThere` false. */
  readonly #changes = new Map<string, { readonly revision: number; readonly isThere: boolean }[]>();
  #connection: Connection | undefined;
  #next = 1;

  constructor(client: Client) {
    this.#client = client;
  }

  /** Waits until the cache has everything up to `revision`. False if the run ends before. */
  async reach(revision: number): Promise<boolean> {
    for (let rounds = 1; this.#next <= revision; rounds++) {
      if (this.#client.stopping) return false;
      if (rounds % ROUNDS_MAX === 0) this.#connection = undefined;
      if (this.#connection === undefined) await this.#connect();
      const isFull = this.#client.random.chance(0.3); // the client's buffer, until the next round
      await this.#tell((stream) => {
        if (isFull) stream.pause();
        stream.request({ requestUnion: { type: "progressRequest", value: {} } });
      });
      await this.#client.sleep(ASK_EVERY_MS);
      if (isFull) await this.#tell((stream) => stream.resume());
    }
    return true;
  }

  /** Reaches the stream only if the process that opened it still runs. Otherwise the connection is lost. */
  async #tell(request: (stream: WatchStream) => void): Promise<void> {
    const connection = this.#connection;
    if (connection === undefined) return;
    const result = await this.#client.call(
      connection.node,
      async (instance) => {
        if (instance !== connection.instance) throw new Error("another process listens there now");
        request(connection.stream);
      },
      { what: "ask for progress", timeoutMs: 1_000 },
    );
    if (result.type !== "response") this.#connection = undefined;
  }

  /** The keys at `revision`, each with the revision of its last change. */
  list(revision: number): readonly string[] {
    const keys: string[] = [];
    for (const [key, changes] of this.#changes) {
      const last = changes.findLast((change) => change.revision <= revision);
      if (last?.isThere === true) keys.push(`${key}@${last.revision}`);
    }
    return keys.sort();
  }

  async #connect(): Promise<void> {
    const node = this.#client.anyNode();
    const opened = await this.#client.call(
      node,
      async (instance) => {
        const connection: Connection = {
          node,
          instance,
          stream: instance.node.coordination.watches.open({
            onResponse: (response) => {
              if (this.#connection === connection) this.#read(response);
            },
            onFailure: () => {
              if (this.#connection === connection) this.#connection = undefined;
            },
          }),
        };
        return connection;
      },
      { what: "watch" },
    );
    if (opened.type !== "response") return;
    this.#connection = opened.value;
    // Two watches on one connection: the cache must not take the progress of one for the progress of the other.
    await this.#tell((stream) => {
      const quiet = { key: utf8("quiet"), startRevision: this.#next, watchId: 2 };
      for (const value of [{ ...registry, startRevision: this.#next, watchId: 1 }, quiet]) {
        stream.request({ requestUnion: { type: "createRequest", value: WatchCreateRequest.make(value) } });
      }
      stream.request({ requestUnion: { type: "progressRequest", value: {} } });
    });
  }

  #read(response: WatchResponse): void {
    if (response.created || response.watchId === 2) return;
    const revision = response.header?.revision ?? 0;
    for (const { kv, type } of response.events) {
      const at = kv?.modRevision ?? 0;
      expect(at, "a change that an earlier response had counted as delivered").toBeGreaterThanOrEqual(this.#next);
      const key = fromUtf8(kv?.key ?? new Uint8Array(0));
      const changes = this.#changes.get(key);
      const change = { revision: at, isThere: type !== 1 };
      if (changes === undefined) this.#changes.set(key, [change]);
      else changes.push(change);
    }
    this.#next = Math.max(this.#next, revision + 1);
  }
}

async function write(client: Client): Promise<void> {
  while (!client.stopping) {
    await client.sleep(1 + client.random.below(60));
    const key = utf8(client.random.chance(0.7) ? `registry/${client.random.below(20)}` : "elsewhere");
    const isPut = client.random.chance(0.8);
    const result = await client.call(
      client.anyNode(),
      async ({ node: { coordination } }) => {
        if (isPut) await coordination.kv.put(PutRequest.make({ key, value: utf8("x") }));
        else await coordination.kv.deleteRange(DeleteRangeRequest.make({ key }));
      },
      { what: "write" },
    );
    if (result.type !== "response") await client.sleep(50);
  }
}

/** Returns the number of lists that were compared. */
async function compareLists(client: Client): Promise<number> {
  const cache = new WatchCache(client);
  let lists = 0;
  while (!client.stopping) {
    await client.sleep(client.random.below(100));
    const read = await client.call(
      client.anyNode(),
      ({ node }) => node.coordination.kv.range(RangeRequest.make(registry)),
      { what: "list" },
    );
    if (read.type !== "response") continue;
    const revision = read.value.header?.revision ?? 0;
    if (!(await cache.reach(revision))) break;
    const stored = read.value.kvs.map((kv) => `${fromUtf8(kv.key)}@${kv.modRevision}`);
    expect(cache.list(revision), `at revision ${revision}`).toEqual(stored.sort());
    lists++;
    client.progress();
  }
  return lists;
}

describe.each(upperLayerEngines)("a watch cache on %s", (consensus) => {
  let lists = 0;

  test.each([1, 2, 3])("lists what the store has at the asked revision, seed %i", async (seed) => {
    const faults = {
      kinds: ["crash", "pause", "partition", "clog", "reset", "slow-disk"],
      meanGapMs: 900,
      electionMs: 1_000,
    } as const;
    const { scenario } = kvRun({ seed, nodes: 3, durationMs: 10_000, staleReads: false, consensus, faults });
    await runSimulation<KvSimNode>({
      ...scenario,
      clients: WRITERS + CACHES,
      client: async (client) => {
        if (client.number <= WRITERS) await write(client);
        else lists += await compareLists(client);
      },
    });
  });

  test("the runs compared many lists", () => {
    expect(lists).toBeGreaterThan(100);
  });
});
