/**
 * Checkpoint files on a disk that tears writes, flips bits and fills up. The simulator tests crashes at each point of a
 * write.
 */
// @slow
import { describe, expect, test, vi } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { FakeDisk, fakeKernels } from "../../sim/testing/fake-ports.ts";
import type { MachineSnapshot } from "../state-machine.ts";
import { CheckpointFile } from "./checkpoint-file.ts";

/** A state of strings, one per chunk. */
class Texts {
  texts: string[] = [];
  closed = 0;

  snapshot(): MachineSnapshot {
    const texts = [...this.texts];
    return {
      async *chunks() {
        for (const text of texts) yield utf8(text);
      },
      close: () => {
        this.closed++;
      },
    };
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const texts: string[] = [];
    for await (const chunk of chunks) texts.push(fromUtf8(chunk));
    this.texts = texts;
  }
}

function make(disk = new FakeDisk()): { disk: FakeDisk; machine: Texts; file: CheckpointFile } {
  const machine = new Texts();
  return { disk, machine, file: new CheckpointFile({ disk, kernels: fakeKernels }, "group", machine) };
}

const PATH = "group/checkpoint";

async function written(): Promise<{ disk: FakeDisk; bytes: Uint8Array }> {
  const { disk, machine, file } = make();
  machine.texts = ["one", "two", "three"];
  await file.checkpoint(utf8("meta"));
  const bytes = disk.files.get(PATH);
  if (bytes === undefined) throw new Error("no checkpoint");
  return { disk, bytes };
}

async function codeOfLoad(disk: FakeDisk): Promise<string> {
  return make(disk)
    .file.load()
    .then(
      () => "loaded",
      (error: unknown) => (error instanceof AlthingError ? error.code : String(error)),
    );
}

describe("CheckpointFile", () => {
  test("load() reads records of any length, because the kept results can be large", async () => {
    const { disk, file } = make();
    const meta = new Uint8Array(64 * 1024 * 1024 + 1);
    meta[meta.length - 1] = 7;
    await file.checkpoint(meta);
    const loaded = await make(disk).file.load();
    expect([loaded?.length, loaded?.at(-1)]).toEqual([meta.length, 7]);
  });

  test("load() makes the checkpoint durable, because its writer may have been killed after the rename", async () => {
    const { disk } = await written();
    const syncDirectory = vi.spyOn(disk, "syncDirectory");
    await make(disk).file.load();
    expect(syncDirectory).toHaveBeenCalledWith("group");
  });

  test("load() returns meta and state, and undefined for an empty directory", async () => {
    const { disk } = await written();
    const { machine, file } = make(disk);
    expect(fromUtf8((await file.load()) ?? new Uint8Array(0))).toBe("meta");
    expect(machine.texts).toEqual(["one", "two", "three"]);
    expect(disk.opened.size).toBe(0);
    expect(await make().file.load()).toBeUndefined();
  });

  test("an empty state is restored", async () => {
    const { disk, file } = make();
    await file.checkpoint(utf8("m"));
    const again = make(disk);
    again.machine.texts = ["old"];
    expect(await again.file.load()).toEqual(utf8("m"));
    expect(again.machine.texts).toEqual([]);
  });

  test("load() finds every flipped bit and every missing byte", async () => {
    const { disk, bytes } = await written();
    for (let at = 0; at < bytes.length; at++) {
      disk.files.set(PATH, bytes.slice(0, at));
      expect(await codeOfLoad(disk)).toBe("DATA_CORRUPT");
      const flipped = bytes.slice();
      flipped[at] = (flipped[at] ?? 0) ^ 0x10;
      disk.files.set(PATH, flipped);
      expect(["DATA_CORRUPT", "DATA_NEWER"]).toContain(await codeOfLoad(disk));
    }
    disk.files.set(PATH, bytes);
    expect(await codeOfLoad(disk)).toBe("loaded");
  });

  test("load() rejects a newer format with DATA_NEWER", async () => {
    const { disk, bytes } = await written();
    const newer = bytes.slice();
    newer[4] = 2;
    disk.files.set(PATH, newer);
    expect(await codeOfLoad(disk)).toBe("DATA_NEWER");
  });

  test("a checkpoint on a full disk leaves the previous one, and can be tried again", async () => {
    const { disk, machine, file } = make();
    machine.texts = ["old"];
    file.note(10);
    await file.checkpoint(utf8("1"));
    expect(file.dirtyBytes()).toBe(0);
    machine.texts = ["new"];
    file.note(7);
    for (const spaceBytes of [0, 5, 13, 17, 20]) {
      disk.spaceBytes = spaceBytes;
      await expect(file.checkpoint(utf8("2"))).rejects.toMatchObject({ code: "DISK_FULL" });
      expect(file.dirtyBytes()).toBe(7);
      const other = make(disk);
      expect(await other.file.load()).toEqual(utf8("1"));
      expect(other.machine.texts).toEqual(["old"]);
    }
    disk.spaceBytes = 1_000;
    await file.checkpoint(utf8("2"));
    expect(file.dirtyBytes()).toBe(0);
    expect(disk.opened.size).toBe(0);
    expect(machine.closed).toBe(7); // every snapshot was closed
  });

  test("commands that are applied during the write count for the next checkpoint", async () => {
    const { file } = make();
    file.note(5);
    const done = file.checkpoint(utf8("m"));
    file.note(3);
    await done;
    expect(file.dirtyBytes()).toBe(3);
  });

  test("a failed sync is reported, and the old checkpoint remains", async () => {
    const { disk, machine, file } = make();
    machine.texts = ["old"];
    await file.checkpoint(utf8("1"));
    disk.failsAt = "checkpoint.new";
    machine.texts = ["new"];
    await expect(file.checkpoint(utf8("2"))).rejects.toMatchObject({ code: "DISK_FAILED" });
    disk.failsAt = undefined;
    expect(await make(disk).file.load()).toEqual(utf8("1"));
  });
});
