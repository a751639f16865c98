/**
 * A node that finds its copy of the store damaged, and its next start; with simulated ports. Real processes:
 * `test/e2e/faults/faults-damage.test.ts`.
 */
import { describe, expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { PutRequest, RangeRequest } from "../coordination/messages.ts";
import type { Ports } from "../ports/ports.ts";
import { FakeDisk, FakeObserver, fakePorts } from "../sim/testing/fake-ports.ts";
import { configOf } from "../sim/testing/group-scenario.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import type { Engine, EngineOpener } from "../storage/engine/engine.ts";
import { memoryEngineOpener } from "../storage/engine/memory-engine.ts";
import { AlthingNode } from "./node.ts";

const MARK = "meta/damaged";
const ENGINE = "meta/engine/engine.log";

/** Engines whose reads fail while `isRotten` is true. */
class RottingOpener implements EngineOpener {
  readonly #inner: EngineOpener;
  isRotten = false;
  discarded = 0;

  constructor(ports: Ports) {
    this.#inner = memoryEngineOpener(ports);
  }

  async open(directory: string): Promise<Engine> {
    const engine = await this.#inner.open(directory);
    const get = engine.get.bind(engine);
    engine.get = (key) => {
      if (this.isRotten)
        throw new AlthingError("DATA_CORRUPT", `Cannot read from ${directory}: a value fails its checksum`);
      return get(key);
    };
    return engine;
  }

  move(from: string, to: string): Promise<void> {
    this.discarded++;
    return this.#inner.move(from, to);
  }

  async discard(directory: string): Promise<void> {
    this.discarded++;
    await this.#inner.discard(directory);
  }
}

interface Site {
  readonly ports: Ports;
  readonly clock: ManualClock;
  readonly disk: FakeDisk;
  readonly observer: FakeObserver;
  readonly engines: RottingOpener;
}

function siteOn(disk: FakeDisk): Site {
  const [clock, observer] = [new ManualClock(), new FakeObserver()];
  const ports = fakePorts({ clock, disk, observer });
  return { ports, clock, disk, observer, engines: new RottingOpener(ports) };
}

const get = (node: AlthingNode): Promise<unknown> =>
  node.coordination.kv.range(RangeRequest.make({ key: utf8("a"), serializable: true }));

/** A single node with a value in its engine. */
async function withValue(disk: FakeDisk): Promise<Site & { readonly node: AlthingNode }> {
  const site = siteOn(disk);
  const node = await AlthingNode.open(site.ports, site.engines, configOf(1, 1));
  await site.clock.advance(3_000);
  const put = node.coordination.kv.put(PutRequest.make({ key: utf8("a"), value: utf8("1") }));
  await site.clock.advance(100);
  await put;
  const checkpoint = node.group.checkpoint();
  await site.clock.advance(100);
  await checkpoint;
  return { ...site, node };
}

async function closed({ clock }: Site, node: AlthingNode): Promise<void> {
  const closing = node.close();
  await clock.advance(3_000);
  await closing;
  expect(clock.timerCount).toBe(0);
}

describe("a single node whose store is damaged", () => {
  test("reports it, serves no request, stops with the reason, and changes nothing on disk, also when it starts again", async () => {
    const disk = new FakeDisk();
    const site = await withValue(disk);
    const { node, clock, observer, engines } = site;
    let ended: unknown;
    void node.failed.then((reason) => {
      ended = reason;
    });
    engines.isRotten = true;
    const read = get(node).catch((error: unknown) => error);
    await clock.advance(1);
    expect(await read).toMatchObject({ code: "CORRUPT" });
    await clock.advance(50);
    const why = "Cannot read revision 2.0 of the store: a value fails its checksum";
    expect(observer.of("store-damaged")).toMatchObject([{ level: "error", why, what: "revision 2.0" }]);
    expect(node.unreadiness()).toEqual(["the store is damaged, and the node is about to stop"]);
    expect(ended).toMatchObject({
      code: "DATA_CORRUPT",
      message: `Cannot continue: the store is damaged (${why}); there is no other copy of the store: restore from a backup`,
    });
    const before = disk.files.get(ENGINE);
    await closed(site, node);
    expect(observer.of("store-damaged")).toHaveLength(1);
    for (let start = 1; start <= 2; start++) {
      const again = siteOn(disk);
      await expect(AlthingNode.open(again.ports, again.engines, configOf(1, 1))).rejects.toMatchObject({
        code: "DATA_CORRUPT",
        message: `Cannot open the store in meta: it was found damaged while the node ran (${why}); there is no other copy of the store: restore from a backup`,
      });
      expect(again.engines.discarded).toBe(0);
    }
    expect(disk.files.get(ENGINE)).toBe(before);
    expect(disk.opened.size).toBe(0);
  });

  test("counts as single too if it is the last member of a larger cluster", async () => {
    const disk = new FakeDisk();
    const site = await withValue(disk);
    site.engines.isRotten = true;
    void get(site.node).catch(() => undefined);
    await site.clock.advance(50);
    await closed(site, site.node);
    const again = siteOn(disk);
    await expect(AlthingNode.open(again.ports, again.engines, configOf(1, 3))).rejects.toThrow(/no other copy/);
    expect(again.engines.discarded).toBe(0);
  });

  test("writes the mark also if the damage is found in the turn in which the node closes (store-damage/never-read-again)", async () => {
    const disk = new FakeDisk();
    const site = await withValue(disk);
    site.engines.isRotten = true;
    expect(() => site.node.store.range(RangeRequest.make({ key: utf8("a") }))).toThrow("checksum");
    await closed(site, site.node);
    expect(disk.files.has(MARK)).toBe(true);
    expect(site.observer.of("store-damaged")).toHaveLength(1);
    expect(site.observer.of("node-failed")).toEqual([]); // it was ending anyway
  });

  test("stops also if the mark cannot be written, and reports that", async () => {
    const disk = new FakeDisk();
    const site = await withValue(disk);
    let ended = false;
    void site.node.failed.then(() => {
      ended = true;
    });
    disk.failsAt = MARK;
    site.engines.isRotten = true;
    void get(site.node).catch(() => undefined);
    await site.clock.advance(50);
    expect(site.observer.of("damage-mark-failed")).toHaveLength(1);
    expect(ended).toBe(true);
    await closed(site, site.node);
    expect(disk.files.has(MARK)).toBe(false);
  });
});

describe("a node with peers that finds a mark when it starts", () => {
  test("retains the engine, removes the mark, and reports it (store-damage/never-read-again)", async () => {
    const disk = new FakeDisk();
    const site = await withValue(disk);
    await closed(site, site.node);
    disk.files.set(MARK, utf8("copies\nCannot read revision 2.0 of the store: a value fails its checksum\n"));
    const again = siteOn(disk);
    const marks: boolean[] = [];
    const damaged = disk.files.get(ENGINE);
    const move = again.engines.move.bind(again.engines);
    again.engines.move = async (from, to) => {
      marks.push(disk.files.has(MARK));
      await move(from, to);
    };
    const node = await AlthingNode.open(again.ports, again.engines, configOf(1, 3));
    expect(marks).toEqual([true]);
    expect(disk.files.has(MARK)).toBe(false);
    expect(again.observer.of("engine-discarded")).toMatchObject([
      { level: "warn", why: expect.stringContaining("found damaged while the node ran (Cannot read revision 2.0") },
    ]);
    expect(node.store.keyCount).toBe(0);
    await again.clock.advance(10_000); // retained-state/until-confirmed: no peer responds
    await closed(again, node);
    expect(damaged?.length).toBeGreaterThan(0);
    expect(disk.files.get(ENGINE.replace("meta/engine", "retained/damaged-meta"))).toEqual(damaged);
  });

  test("keeps the mark if moving the engine fails, so that the next start tries again", async () => {
    const disk = new FakeDisk();
    const site = await withValue(disk);
    await closed(site, site.node);
    disk.files.set(MARK, utf8("copies\nwhy\n"));
    const again = siteOn(disk);
    again.engines.move = () => Promise.reject(new AlthingError("DISK_FAILED", "Cannot rename meta/engine: EIO"));
    await expect(AlthingNode.open(again.ports, again.engines, configOf(1, 3))).rejects.toThrow("EIO");
    expect(disk.files.has(MARK)).toBe(true);
    expect(disk.opened.size).toBe(0);
  });
});

describe("a node with peers whose store cannot be loaded when it starts", () => {
  test("begins with a new engine and its present log, so that its promises still count", async () => {
    const disk = new FakeDisk();
    const site = await withValue(disk);
    const before = site.node.group.status();
    await closed(site, site.node);
    const again = siteOn(disk);
    again.engines.isRotten = true;
    const move = again.engines.move.bind(again.engines);
    again.engines.move = async (from, to) => {
      await move(from, to);
      again.engines.isRotten = false;
    };
    const node = await AlthingNode.open(again.ports, again.engines, configOf(1, 3));
    expect(again.engines.discarded).toBe(1);
    const { term, last, damaged } = node.group.status();
    expect(term).toBeGreaterThanOrEqual(before.term);
    // it has everything that it acknowledged, or knows that it has not
    expect(damaged || last >= before.last).toBe(true);
    await closed(again, node);
  });
});
