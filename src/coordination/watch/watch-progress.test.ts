/**
 * What a client may conclude from the revision of a response (watch/safe-progress). The clients here follow the rules of etcd's Go
 * client, which Kubernetes uses: after a response with revision 12 they have everything up to 12, and a new connection
 * starts at 13. If a progress response overtook an event, the client would never see that event.
 */
// @slow
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { simKernels } from "../../sim/sim-kernels.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { DeleteRangeRequest, type WatchCreateRequest, type WatchResponse } from "../messages.ts";
import { Fixture, type RecordedWatch } from "../testing/fixture.ts";

const ALL_WATCHERS = -1;
const names = ["a", "b", "ba", "c"];

interface Wanted {
  readonly request: Partial<WatchCreateRequest>;
  readonly start: number;
  readonly match: (name: string) => boolean;
  /** The revision from which a new connection would continue. */
  next: number;
  readonly seen: number[];
}

/** One connection with several watches, which it takes up again after a loss of the connection. */
class WatchingClient {
  readonly #f: Fixture;
  readonly watches = new Map<number, Wanted>();
  #watch: RecordedWatch;
  /** Revisions of the progress responses of the present connection. */
  progress: number[] = [];
  progressOfOne: number[] = [];
  #pausesAlways = false;

  constructor(f: Fixture) {
    this.#f = f;
    this.#watch = this.#connect();
  }

  get stream(): RecordedWatch {
    return this.#watch;
  }

  create(id: number, wanted: Wanted): void {
    this.watches.set(id, wanted);
    this.#watch.create({ ...wanted.request, startRevision: wanted.next, watchId: id });
  }

  /** A client that reads so slowly that each response fills its buffer. */
  readSlowly(slowly: boolean): void {
    this.#pausesAlways = slowly;
    if (!slowly) this.#watch.stream.resume();
  }

  reconnect(): void {
    this.#watch.stream.close();
    this.progress = [];
    this.progressOfOne = [];
    this.#watch = this.#connect();
    for (const [id, wanted] of this.watches) this.create(id, wanted);
  }

  #connect(): RecordedWatch {
    return this.#f.watch({ onResponse: (response) => this.#read(response) });
  }

  #read(response: WatchResponse): void {
    const revision = response.header?.revision ?? 0;
    if (response.created) return;
    if (response.events.length === 0)
      (response.watchId === ALL_WATCHERS ? this.progress : this.progressOfOne).push(revision);
    for (const [id, wanted] of this.watches) {
      if (response.watchId !== ALL_WATCHERS && response.watchId !== id) continue;
      for (const { kv } of response.events) {
        const at = kv?.modRevision ?? 0;
        expect(at, "an event that an earlier response had counted as delivered").toBeGreaterThanOrEqual(wanted.next);
        expect(at, "an event above the revision of its response").toBeLessThanOrEqual(revision);
        wanted.seen.push(at);
      }
      if (response.events.length === 0)
        expect(revision, "progress of a watch that has not started").toBeGreaterThanOrEqual(wanted.start - 1);
      if (!response.fragment) wanted.next = Math.max(wanted.next, revision + 1);
    }
    if (this.#pausesAlways) this.#watch.stream.pause();
  }
}

describe("a progress response", () => {
  test("never overtakes an event, with any mix of watches, slow clients, lost connections and small turns", async () => {
    const total = { answers: 0, unsynced: 0, reconnects: 0 };
    await fc.assert(
      fc.property(fc.integer({ min: 0, max: 2 ** 31 }), async (seed) => {
        const random = new Prng(seed);
        const watchQueueBytesMax = random.pick([60, 200, 100_000]);
        const f = new Fixture(simKernels, { limits: { watchQueueBytesMax, requestBytesMax: 4_096 } });
        const clients = [new WatchingClient(f), new WatchingClient(f), new WatchingClient(f)];
        const history: { readonly revision: number; readonly name: string }[] = [];
        let id = 1;
        for (let step = 0; step < 80; step++) {
          const client = random.pick(clients);
          const name = random.pick(names);
          const what = random.below(12);
          if (what < 4) {
            // Several writes in a row: they are published in one turn or in a few.
            const writes = Array.from({ length: 1 + random.below(6) }, async () => {
              const key = random.pick(names);
              history.push({ revision: await f.put(key, "x".repeat(random.below(60))), name: key });
            });
            await Promise.all(writes);
          } else if (what < 5) {
            const before = f.store.revision;
            await f.coordination.kv.deleteRange(DeleteRangeRequest.make({ key: utf8(name) }));
            if (f.store.revision > before) history.push({ revision: f.store.revision, name });
          } else if (what < 7) {
            const to = random.pick(["", "b", "\0"]);
            const from = to === "b" ? "a" : name;
            const start = 1 + random.below(f.store.revision + 3);
            client.create(id++, {
              request: {
                key: utf8(from),
                rangeEnd: utf8(to),
                fragment: random.chance(0.3),
                prevKv: random.chance(0.3),
              },
              start,
              match: (n) => (to === "" ? n === from : n >= from && (to === "\0" || n < to)),
              next: start,
              seen: [],
            });
          } else if (what < 10) client.stream.progress();
          else if (what < 11) client.readSlowly(random.chance(0.5));
          else if (random.chance(0.5)) {
            client.reconnect();
            total.reconnects++;
          } else client.stream.stream.resume();
          total.unsynced += Math.sign(f.coordination.watches.counts.unsynced);
          if (random.chance(0.4)) await settle();
        }
        for (const client of clients) client.readSlowly(false);
        await settle();
        for (const client of clients) {
          for (const [of, { start, match, seen }] of client.watches) {
            const want = history.filter((change) => change.revision >= start && match(change.name));
            expect(seen, `watch ${of} of seed ${seed}`).toEqual(want.map((change) => change.revision));
          }
          // Now everything is delivered, so a request is served immediately, with the newest revision.
          const { revision } = f.store;
          const isStarted = [...client.watches.values()].map(({ start }) => start <= revision + 1);
          client.progress = [];
          client.progressOfOne = [];
          client.stream.progress();
          const some = isStarted.includes(false);
          expect(client.progress, `seed ${seed}`).toEqual(some ? [] : [revision]);
          expect(client.progressOfOne).toEqual(some ? isStarted.filter((yes) => yes).map(() => revision) : []);
          total.answers++;
        }
      }),
      { numRuns: 60 },
    );
    expect(Math.min(total.unsynced, total.reconnects, total.answers)).toBeGreaterThan(50);
  });

  test("comes immediately for a new watch that has had no events", async () => {
    const f = new Fixture(simKernels);
    await f.put("other");
    const w = f
      .watch()
      .create({ key: utf8("quiet") })
      .progress();
    expect(await w.lines()).toEqual(["0@2 created", "-1@2"]);
    await f.put("other");
    w.progress();
    expect(await w.lines()).toEqual(["-1@3"]);
  });
});
