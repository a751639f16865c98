/**
 * Compares the store with a map, with power failures after every possible number of disk operations, killed processes,
 * full disks and compactions at any time. What was acknowledged must be there whole; what was deleted must stay away.
 * Some processes run on a disk that misreads pages. What they cannot see must be back when the disk has recovered.
 */
// @slow
import { crc32 } from "node:zlib";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { Prng } from "../../base/prng.ts";
import { nodeKernels as kernels } from "../../host/node-kernels.ts";
import type { Disk, DiskFile } from "../../ports/disk.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { CrashDisk } from "../wal/testing/crash-disk.ts";
import { BLOCK_BYTES } from "./blob-format.ts";
import { INDEX_PARTS } from "./blob-index.ts";
import { BlobWorld, blob, codeOf, contentOf } from "./testing/blob-world.ts";

type Fault = "eio" | "flip";

type Step =
  | { readonly type: "put"; readonly sizes: readonly number[]; readonly wait: boolean }
  | { readonly type: "repeat"; readonly nth: number }
  | { readonly type: "delete"; readonly nths: readonly number[]; readonly wait: boolean }
  | { readonly type: "read"; readonly nth: number; readonly from: number; readonly to: number }
  | { readonly type: "rest" }
  | { readonly type: "full"; readonly freeBytes: number }
  | { readonly type: "power"; readonly afterOperations: number }
  | { readonly type: "crash"; readonly seed: number }
  | {
      readonly type: "misread";
      readonly seed: number;
      readonly fault: Fault;
      readonly when: "start" | "later" | "both";
    }
  | { readonly type: "flaky"; readonly seed: number }
  | { readonly type: "kill" }
  | { readonly type: "close" };

const size = fc.oneof(
  { weight: 6, arbitrary: fc.integer({ min: 0, max: 1_500 }) },
  { weight: 3, arbitrary: fc.integer({ min: 3_000, max: 9_000 }) },
  { weight: 1, arbitrary: fc.integer({ min: BLOCK_BYTES - 2, max: 2 * BLOCK_BYTES + 2 }) },
);
const nth = fc.nat({ max: 1_000 });
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 16,
    arbitrary: fc.record({
      type: fc.constant("put"),
      sizes: fc.array(size, { minLength: 1, maxLength: 6 }),
      wait: fc.boolean(),
    }),
  },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("repeat"), nth }) },
  {
    weight: 12,
    arbitrary: fc.record({
      type: fc.constant("delete"),
      nths: fc.array(nth, { minLength: 1, maxLength: 8 }),
      wait: fc.boolean(),
    }),
  },
  { weight: 4, arbitrary: fc.record({ type: fc.constant("read"), nth, from: size, to: size }) },
  { weight: 5, arbitrary: fc.constant<Step>({ type: "rest" }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("full"), freeBytes: fc.integer({ min: 0, max: 20_000 }) }) },
  { weight: 3, arbitrary: fc.record({ type: fc.constant("power"), afterOperations: fc.integer({ min: 0, max: 20 }) }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("crash"), seed: fc.nat() }) },
  {
    weight: 3,
    arbitrary: fc.record({
      type: fc.constant("misread"),
      seed: fc.nat(),
      fault: fc.constantFrom<Fault>("eio", "flip"),
      when: fc.constantFrom("start", "later", "both"),
    }),
  },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("flaky"), seed: fc.nat() }) },
  { weight: 1, arbitrary: fc.constant<Step>({ type: "kill" }) },
  { weight: 1, arbitrary: fc.constant<Step>({ type: "close" }) },
);

const PAGE_BYTES = 4_096;

/** Adds faults that leave the stored data intact. */
class FlakyDisk extends CrashDisk {
  /** A quarter of the pages fail with EIO, or are read with a flipped byte. */
  misreads: { readonly fault: Fault; readonly seed: number } | undefined;
  /** Decides which operations fail with DISK_FULL. On a copy-on-write file system, even a removal needs space. */
  fullDraws: Prng | undefined;

  constructor() {
    super();
    this.before = (operation) => {
      if (["write", "truncate", "rename", "remove"].includes(operation) && this.fullDraws?.chance(0.3) === true)
        throw new AlthingError("DISK_FULL", `Cannot ${operation}: the disk is full`);
    };
  }

  override boot(): Disk {
    const disk = super.boot();
    const open: Disk["open"] = async (path, options) => {
      const file = await disk.open(path, options);
      return file && { ...file, read: (target, offset) => this.#read(file, target, offset) };
    };
    return { ...disk, open };
  }

  async #read(file: DiskFile, target: Uint8Array, offset: number): Promise<number> {
    const count = await file.read(target, offset);
    if (this.misreads === undefined) return count;
    const { fault, seed } = this.misreads;
    for (let page = offset - (offset % PAGE_BYTES); page < offset + count; page += PAGE_BYTES) {
      const prng = new Prng(seed + page + crc32(file.path));
      if (!prng.chance(0.25)) continue;
      if (fault === "eio") throw new AlthingError("DISK_FAILED", "Cannot read", { details: { errno: "EIO" } });
      // Headers and marks are mostly at the beginning of a sector.
      for (let sector = page; sector < page + PAGE_BYTES; sector += 512) {
        const at = sector + prng.below(100) - offset;
        if (prng.chance(0.5) && at >= 0 && at < count) target[at] = (target[at] ?? 0) ^ 4;
      }
    }
    return count;
  }
}

/**
 * What may be true of a blob: `unsure` until the next start decides, `hidden` until a start reads everything, `garbage`
 * if it may have reappeared after its deletion.
 */
interface Known {
  readonly bytes: number;
  state: "there" | "gone" | "unsure" | "hidden" | "garbage";
}

const reached = { starts: 0, compacted: 0, full: 0, torn: 0, powerCuts: 0, hidden: 0 };

class Model {
  readonly world = new BlobWorld(kernels);
  readonly disk = new FlakyDisk();
  readonly blobs = new Map<number, Known>();
  #next = 1;
  /** A mark or a second record may have been hidden, so that a deleted blob is garbage again. */
  #mayReappear = false;
  /** Calls that have not returned. */
  #open = new Set<unknown>();

  constructor() {
    this.world.disk = this.disk;
  }

  async apply(step: Step): Promise<void> {
    const { world } = this;
    switch (step.type) {
      case "put":
        return this.#wait(
          step.wait,
          step.sizes.map((bytes) => this.#put(this.#next++, { bytes, state: "unsure" })),
        );
      case "repeat": {
        const [counter, known] = this.#pick(step.nth);
        if (known?.state === "there") await this.#wait(true, [this.#put(counter, known)]);
        return;
      }
      case "delete":
        return this.#wait(step.wait, [this.#delete([...new Set(step.nths.map((one) => this.#pick(one)[0]))])]);
      case "read": {
        const [counter, known] = this.#pick(step.nth);
        if (known !== undefined) await this.#wait(true, [this.#read(counter, known, step.from, step.to)]);
        return;
      }
      case "rest":
        await settle();
        await world.clock.advance(1_100);
        if (!world.disk.isDead && world.disk.capacityBytes === Number.POSITIVE_INFINITY && !this.disk.fullDraws)
          expect(this.#open.size).toBe(0);
        return;
      case "full":
        world.disk.capacityBytes = world.disk.usedBytes + step.freeBytes;
        return;
      case "power":
        world.disk.losePowerAfter(step.afterOperations);
        return;
      case "crash":
        world.disk.crash(new Prng(step.seed));
        return this.#restart(step.seed);
      case "flaky":
        this.disk.fullDraws = new Prng(step.seed);
        return;
      case "misread":
        if (step.when !== "later") await this.#restartMisreading(step);
        if (step.when !== "later" || step.fault === "flip") this.#mayReappear = true;
        this.disk.misreads = step.when === "start" ? undefined : step;
        return;
      case "kill":
        world.disk.killProcess();
        return this.#restart(0, this.disk.fullDraws);
      case "close":
        await Promise.race([world.store.close(), settle()]);
        world.disk.killProcess();
        return this.#restart(0);
    }
  }

  /** The disk stays as full as it is. A start that fails must have changed nothing. */
  async #restartMisreading(misreads: NonNullable<FlakyDisk["misreads"]>): Promise<void> {
    const { world } = this;
    world.disk.killProcess();
    this.#open = new Set();
    this.disk.misreads = misreads;
    this.#mayReappear = true;
    const code = await codeOf(world.open());
    if (code !== undefined) {
      expect(code).toBe("DISK_FAILED");
      world.disk.killProcess();
      return this.#restart(0);
    }
    // A documented limit: a misread last batch looks like a torn one.
    const recovered = world.events.findLast(({ type }) => type === "blobs-recovered");
    const isTorn = misreads.fault === "flip" && recovered?.["tornBytes"] !== 0;
    for (const [counter, known] of this.blobs) {
      if (!["there", "hidden"].includes(known.state) || world.store.find(blob(counter))) continue;
      known.state = isTorn ? "unsure" : "hidden";
      reached.hidden++;
    }
  }

  async #restart(seed: number, fullDraws?: Prng): Promise<void> {
    const { world } = this;
    expect(world.failures).toEqual([]);
    this.disk.misreads = undefined;
    this.disk.fullDraws = fullDraws;
    world.disk.capacityBytes = Number.POSITIVE_INFINITY;
    this.#open = new Set();
    if (seed % 3 === 1) {
      world.disk.losePowerAfter(seed % 23);
      await Promise.race([world.open(), settle()]);
      world.disk.crash(new Prng(seed + 1));
    }
    await world.open();
    reached.starts++;
    await this.check();
  }

  /** Everything that is sure must be so; the rest is now decided. */
  async check(): Promise<void> {
    let found = 0;
    for (const [counter, known] of this.blobs) {
      const isThere = this.world.store.find(blob(counter)) !== undefined;
      if (isThere && this.#mayReappear && ["gone", "unsure"].includes(known.state)) known.state = "garbage";
      if (isThere) found++;
      if (known.state === "garbage") continue;
      if (known.state === "unsure") known.state = isThere ? "there" : "gone";
      if (known.state === "hidden") known.state = "there";
      expect(isThere, `blob ${counter} is ${known.state}`).toBe(known.state === "there");
      if (isThere) await this.#read(counter, known, 0, known.bytes);
    }
    this.#mayReappear = false;
    let size = 0;
    for (let part = 0; part < INDEX_PARTS; part++) size += this.world.store.blobsOf(part).length;
    expect(size).toBe(found);
  }

  async #put(counter: number, known: Known): Promise<void> {
    const isNew = !this.blobs.has(counter);
    this.blobs.set(counter, known);
    const code = await codeOf(this.world.put(blob(counter), known.bytes));
    if (code === undefined) {
      if (known.state === "unsure") known.state = "there";
      return;
    }
    expect(code).toBe("DISK_FULL");
    reached.full++;
    if (isNew && known.state === "unsure" && !this.disk.fullDraws) known.state = "gone"; // unless its truncation failed
  }

  async #delete(counters: readonly number[]): Promise<void> {
    const chosen = counters.filter((counter) => this.blobs.get(counter)?.state === "there");
    for (const counter of chosen) this.#set(counter, "unsure");
    await this.world.store.delete(chosen.map((counter) => blob(counter)));
    for (const counter of chosen) this.#set(counter, "gone");
  }

  async #read(counter: number, known: Known, from: number, to: number): Promise<void> {
    if (known.state !== "there") return;
    const reading = this.world.store.read(blob(counter), from, Math.max(from, to));
    if (this.disk.misreads !== undefined && (await codeOf(reading)) === "DATA_CORRUPT") return;
    const read = await reading;
    const expected = contentOf(blob(counter), known.bytes).subarray(from, Math.max(from, to));
    expect(Buffer.compare(read, expected), `blob ${counter}, bytes ${from} to ${to}`).toBe(0);
  }

  #set(counter: number, state: Known["state"]): void {
    const known = this.blobs.get(counter);
    if (known !== undefined) known.state = state;
  }

  #pick(nth: number): readonly [number, Known | undefined] {
    const all = [...this.blobs];
    return all[nth % Math.max(1, all.length)] ?? [0, undefined];
  }

  /** Waits until the work is done or stands still, because the power has failed or the disk is full. */
  async #wait(wait: boolean, work: readonly Promise<void>[]): Promise<void> {
    const done = Promise.all(work);
    const open = this.#open; // a restart begins another one
    open.add(done);
    void done.finally(() => open.delete(done)).catch(() => undefined);
    if (wait) await Promise.race([done, settle()]);
  }
}

async function run(steps: readonly Step[], segmentBytes: number): Promise<void> {
  const model = new Model();
  model.world.segmentBytes = segmentBytes;
  await model.world.open();
  let cuts = 0;
  for (const one of steps) {
    await model.apply(one);
    if (!model.world.disk.isDead) continue;
    cuts++;
    // A killed process leaves all that it wrote, synced or not.
    await model.apply(cuts % 3 === 0 ? { type: "kill" } : { type: "crash", seed: steps.length * 7 + cuts });
  }
  reached.powerCuts += cuts;
  await model.apply({ type: "crash", seed: steps.length });
  await model.apply({ type: "kill" });
  for (const { type, tornBytes } of model.world.events) {
    if (type === "blobs-compacted") reached.compacted++;
    if (type === "blobs-recovered" && tornBytes !== 0) reached.torn++;
  }
}

/** `ALTHING_LONG=1` takes many more; `BLOB_SEED` draws others. */
const runs = Number(process.env["BLOB_RUNS"] ?? (process.env["ALTHING_LONG"] === "1" ? 2_000 : 50));

describe("blobs with power failures", () => {
  it("keeps what it acknowledged, whole, and nothing that was deleted (SeaweedFS 7036, 297)", {
    timeout: 3_600_000,
  }, async () => {
    await fc.assert(
      fc.property(
        fc.array(step, { minLength: 30, maxLength: 100, size: "max" }),
        fc.constantFrom(8_192, 16_384, 65_536),
        run,
      ),
      { numRuns: runs, endOnFailure: true, seed: Number(process.env["BLOB_SEED"] ?? 20_261_224) },
    );
  });

  it("starts if a full disk cannot remove an orphaned list, and does not reuse its number", async () => {
    const world = new BlobWorld(kernels);
    await world.open();
    for (const counter of [1, 2, 3]) await world.put(blob(counter), 10_000); // a segment each
    await world.store.close();
    const disk = world.disk.boot();
    for (const segment of [2, 3]) await disk.remove(`blobs/00000000000${segment}.blobs`);
    world.disk.before = (operation) => {
      if (operation === "remove") throw new AlthingError("DISK_FULL", "Cannot remove: the disk is full");
    };
    await world.open();
    await world.put(blob(4), 100);
    world.disk.killProcess();
    await world.open();
    expect([1, 2, 4].map((counter) => world.store.isIntact(blob(counter)))).toEqual([true, false, true]);
  });

  it("has compacted, met full disks and cut torn tails in these runs", () => {
    expect(Math.min(...Object.values(reached)), JSON.stringify(reached)).toBeGreaterThan(4);
  });
});
