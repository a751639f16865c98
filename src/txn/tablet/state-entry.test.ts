/**
 * Every way in which state enters a tablet, with every duty that its leader and its store have in the background. A
 * duty that begins only with the leader's own writes forgets what came in another way.
 *
 * The state has, behind "m": a row with old versions, and the intent of a gateway that is silent forever.
 */
import { describe, expect, test } from "vitest";
import { assert } from "../../base/assert.ts";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { type GroupId, groupId } from "../../base/ids.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../../base/timestamp.ts";
import { LocalGroup } from "../../coordination/testing/local-group.ts";
import { MapEngine } from "../../coordination/testing/map-engine.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { containsKey, EVERY_KEY } from "../../keyspace/key-range.ts";
import { SharedEngine } from "../../keyspace/shared-engine.ts";
import { TabletStore } from "../../keyspace/tablet-store.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { TabletLink, TabletLocation } from "../tablet-link.ts";
import type { TabletRequest, TabletResponse, TransactionId, Write } from "../tablet-protocol.ts";
import { NO_WORK, writeOf } from "../testing/tablet-rig.ts";
import { startOf, transactionId } from "../transaction-id.ts";
import { defaultTxnLimits } from "../txn-limits.ts";
import { nextMergeStep } from "./merge-steps.ts";
import type { TabletCommand, TabletResult } from "./tablet-command.ts";
import { encodeCommand } from "./tablet-command-codec.ts";
import { type MergeReport, TabletMachine, type TabletQuery, type TabletReport } from "./tablet-machine.ts";
import { TabletServer } from "./tablet-server.ts";

const [FIRST, CHILD] = [groupId(1), groupId(2)];
const SILENT_PROCESS = 7;
/** Longer than a scan for old intents and the recovery of one take. */
const RECOVERED_MS = 20_000;

/** One node, on which each tablet is a group of one replica. */
class Place {
  readonly world: World;
  readonly tablet: GroupId;
  readonly store: TabletStore;
  readonly machine: TabletMachine;
  readonly group: LocalGroup<TabletResult, TabletQuery, TabletReport>;
  readonly server: TabletServer;

  constructor(world: World, tablet: GroupId, { isLeader = true } = {}) {
    const { clock, link, sharedEngine } = world;
    const ports = { clock, kernels: nodeKernels };
    this.world = world;
    this.tablet = tablet;
    this.store = new TabletStore({ tablet, range: EVERY_KEY, sharedEngine, ...ports });
    this.machine = new TabletMachine({
      store: this.store,
      children: { isKnown: () => false, onDurable: () => undefined },
    });
    this.group = new LocalGroup({ machine: this.machine, clock });
    if (!isLeader) this.group.stepDown();
    const timestamps = { next: () => Promise.resolve(world.now()) };
    const { machine, group } = this;
    this.server = new TabletServer({
      ...{ tablet, group, machine, timestamps, link, ...ports },
      observer: { observe: () => undefined },
    });
    world.places.push(this);
  }

  call(request: TabletRequest, timeoutMs = 10_000): Promise<TabletResponse> {
    return this.world.until(new Promise((resolve) => void this.server.handle(request, timeoutMs, resolve)));
  }

  async execute(command: TabletCommand<Write>): Promise<TabletResult> {
    const outcome = await this.world.until(this.group.propose(encodeCommand(command)));
    assert(outcome.type === "committed", "there is a leader", outcome);
    return outcome.result;
  }

  async put(key: string, value: string): Promise<void> {
    const { world } = this;
    const [transaction, at] = [world.begin(), world.now()];
    const work = { ...NO_WORK, writes: [writeOf(key, value)] };
    expect(await this.call({ type: "one-phase-commit", transaction, at, work })).toEqual({ type: "yes" });
  }

  async get(key: string): Promise<string | undefined> {
    const response = await this.call({ type: "read", at: this.world.now(), keys: [utf8(key)], transaction: undefined });
    assert(response.type === "values", "it is read", response);
    const [found] = response.values;
    return found === undefined ? undefined : fromUtf8(found.value);
  }

  /** What the header of this file says. */
  async fill(): Promise<this> {
    const { world } = this;
    for (const value of ["garbage", "more garbage", "newest"]) await this.put("o", value);
    await this.put("n", "before");
    const [transaction, at, anchor] = [world.abandoned, world.now(), utf8("n")];
    const work = { ...NO_WORK, writes: [writeOf("n", "never")] };
    const response = await this.call({ type: "prepare", transaction, attempt: 1, at, anchor, work });
    expect(response).toEqual({ type: "yes" });
    return this;
  }

  checkpoint(): Promise<void> {
    return this.world.until(this.machine.durable.checkpoint(utf8("0")));
  }

  close(): void {
    this.server.close();
    this.world.places.splice(this.world.places.indexOf(this), 1);
  }

  mergeReport(): MergeReport {
    const report = this.machine.query({ type: "merge" });
    assert(report.type === "merge", "a report on merges");
    return report;
  }
}

class World {
  readonly clock = new ManualClock();
  engine = new MapEngine(nodeKernels);
  sharedEngine = new SharedEngine(this.engine);
  readonly places: Place[] = [];
  #last = 1_000;
  #begun = 0;
  readonly abandoned: TransactionId = this.begin(SILENT_PROCESS);

  readonly link: TabletLink = {
    routing: { at: (key) => this.#placeOf(key), below: () => this.#placeOf(utf8("z")) },
    send: (key, request, timeoutMs, done) => this.#at(key).server.handle(request, timeoutMs, done),
    notify: () => undefined,
  };

  #at(key: Uint8Array): Place {
    const place = this.places.find(({ machine }) => containsKey(machine.state.range, key));
    assert(place !== undefined, "every key is in a tablet");
    return place;
  }

  #placeOf(key: Uint8Array): TabletLocation {
    const { tablet, machine } = this.#at(key);
    return { tablet: String(tablet), range: machine.state.range };
  }

  now(): Timestamp {
    return timestamp(++this.#last);
  }

  begin(process = 1): TransactionId {
    return transactionId({ start: this.now(), process, counter: ++this.#begun });
  }

  async until<T>(work: Promise<T>): Promise<T> {
    let isOver = false;
    const over = (): void => {
      isOver = true;
    };
    work.then(over, over);
    for (let ms = 0; !isOver; ms += 5) {
      assert(ms < 60_000, "it ends");
      await this.clock.advance(5);
    }
    return await work;
  }

  /** What the node finds on its disk after a crash. */
  reopen(): void {
    for (const place of [...this.places]) place.close();
    this.sharedEngine = new SharedEngine(this.engine);
  }
}

const splitAtM = (): TabletCommand<Write> => ({
  type: "split",
  at: utf8("m"),
  child: CHILD,
  epoch: 2,
  meta: utf8("0"),
});

async function splitOff(world: World, parent: Place): Promise<Place> {
  expect(await parent.execute(splitAtM())).toEqual({ type: "done" });
  await parent.checkpoint(); // only then the child may be opened
  return new Place(world, CHILD);
}

async function mergeInto(world: World, left: Place, right: Place): Promise<void> {
  for (let steps = 0; steps < 50; steps++) {
    const step = nextMergeStep({
      declared: { epoch: 2, right: CHILD },
      left: left.mergeReport(),
      right: right.mergeReport(),
      shouldProceed: true,
      at: world.now(),
      limits: defaultTxnLimits,
    });
    if (step.type === "to-left") await left.execute(step.command);
    else if (step.type === "to-right") await right.execute(step.command);
    else if (step.type === "transfer") {
      const { merge, offset } = step;
      const report = right.machine.query({ type: "content", merge, offset, bytesMax: 100 });
      assert(report.type === "content" && report.bytes !== undefined, "a sealed tablet tells what it holds");
      await left.execute({ type: "merge-part", merge, offset, bytes: report.bytes.slice() });
    } else if (step.type === "ended") {
      expect(step.isMerged).toBe(true);
      return;
    }
  }
  assert(false, "a merge ends");
}

/** Each returns the tablet that holds the state now, and leads. */
const ways: Readonly<Record<string, (world: World) => Promise<Place>>> = {
  "its own log": (world) => new Place(world, FIRST).fill(),
  "a new leader": async (world) => {
    const place = await new Place(world, FIRST).fill();
    place.group.stepDown();
    await world.clock.advance(10);
    place.group.lead();
    return place;
  },
  "a restart": async (world) => {
    const place = await new Place(world, FIRST).fill();
    await place.checkpoint();
    world.reopen();
    return new Place(world, FIRST);
  },
  "a snapshot": async (world) => {
    const before = await new Place(world, FIRST).fill();
    const snapshot = before.machine.snapshot();
    before.close();
    world.engine = new MapEngine(nodeKernels);
    world.sharedEngine = new SharedEngine(world.engine);
    const place = new Place(world, FIRST, { isLeader: false });
    await world.until(place.group.install(snapshot.chunks()));
    snapshot.close();
    place.group.lead();
    return place;
  },
  "a split": async (world) => splitOff(world, await new Place(world, FIRST).fill()),
  "a merge": async (world) => {
    const left = new Place(world, FIRST);
    const right = await (await splitOff(world, left)).fill();
    await mergeInto(world, left, right);
    right.close();
    await left.checkpoint();
    await right.store.destroy();
    return left;
  },
};

describe.each(Object.entries(ways))("state that came with %s", (_, enter) => {
  test("an abandoned intent is found and resolved, though no request waits for it", async () => {
    const world = new World();
    const place = await enter(world);
    expect(place.server.status().intents).toBe(1);
    await world.clock.advance(RECOVERED_MS);
    expect(place.server.status().intents).toBe(0);
    expect(await place.get("n")).toBe("before");
  });

  test("the garbage collector keeps what an open transaction needs", async () => {
    const world = new World();
    const place = await enter(world);
    const collect = { type: "collect", horizon: world.now(), forget: TIMESTAMP_ZERO } as const;
    const result = await place.execute(collect);
    assert(result.type === "collected", "it was collected", result);
    expect(result.settled).toBeLessThanOrEqual(startOf(world.abandoned));
    expect(place.machine.state.horizon).toBeLessThan(collect.horizon);
  });

  test("old versions are removed from the disk", async () => {
    const world = new World();
    const place = await enter(world);
    await place.checkpoint();
    const hasGarbage = (): boolean =>
      [...world.engine.range({ from: new Uint8Array(0), to: undefined })].some(([, value]) =>
        Buffer.from(value).includes("garbage"),
      );
    expect(hasGarbage()).toBe(true);
    await world.clock.advance(RECOVERED_MS);
    await place.execute({ type: "collect", horizon: world.now(), forget: TIMESTAMP_ZERO });
    await place.checkpoint();
    while (await place.store.gcStep());
    while (await world.sharedEngine.gcStep());
    expect(hasGarbage()).toBe(false);
    expect(await place.get("o")).toBe("newest");
  });

  test("a row lock ends with its silent holder", async () => {
    const world = new World();
    const place = await enter(world);
    const lock = (process: number): TabletRequest => {
      return { type: "lock", transaction: world.begin(process), key: utf8("o"), strength: "update", waitMs: 9_000 };
    };
    expect((await place.call(lock(SILENT_PROCESS))).type).toBe("locked");
    expect((await place.call(lock(1))).type).toBe("locked");
  });

  test("a checkpoint has all of it", async () => {
    const world = new World();
    const place = await enter(world);
    await place.checkpoint();
    const before = await world.until(place.store.digest());
    world.reopen();
    const again = new Place(world, place.tablet, { isLeader: false });
    expect(await world.until(again.store.digest())).toEqual(before);
  });
});
