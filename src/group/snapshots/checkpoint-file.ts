/**
 * Checkpoints of in-memory state machines: the machine's snapshot in one file. Layout: magic number, version, then
 * records of the form `u32 length, u32 crc, bytes`. The first record is the meta, followed by the machine's chunks. The
 * last record is empty and holds the number of records before it. The file is written under a temporary name, synced,
 * and renamed over the old one, so that a crash leaves one of the two intact.
 */

import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Disk, DiskFile } from "../../ports/disk.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { DurableState, StateMachine } from "../state-machine.ts";

const MAGIC = 0x414c_4350; // "ALCP"
const VERSION = 1;
const HEADER = 5;

type Ports = { readonly disk: Disk; readonly kernels: Kernels };

export class CheckpointFile implements DurableState {
  readonly #ports: Ports;
  readonly #directory: string;
  readonly #machine: Pick<StateMachine<unknown, unknown, unknown>, "snapshot" | "restore">;
  #dirty = 0;

  constructor(
    ports: Ports,
    directory: string,
    machine: Pick<StateMachine<unknown, unknown, unknown>, "snapshot" | "restore">,
  ) {
    this.#ports = ports;
    this.#directory = directory;
    this.#machine = machine;
  }

  /** Adds the bytes of a command that was applied. */
  note(bytes: number): void {
    this.#dirty += bytes;
  }

  dirtyBytes(): number {
    return this.#dirty;
  }

  async load(): Promise<Uint8Array | undefined> {
    const { disk } = this.#ports;
    await disk.makeDirectory(this.#directory);
    await disk.syncDirectory(parentOf(this.#directory));
    const file = await disk.open(`${this.#directory}/checkpoint`, { create: false });
    if (file === undefined) return undefined;
    try {
      // The previous process may have been killed before its rename was durable. The log is trimmed to this checkpoint.
      await disk.syncDirectory(this.#directory);
      const reader = new RecordReader(file, this.#ports.kernels);
      await reader.header();
      const meta = await reader.next();
      if (meta === undefined) throw corrupt(file.path, "no meta");
      await this.#machine.restore(reader.chunks());
      return meta;
    } finally {
      await file.close();
    }
  }

  async checkpoint(meta: Uint8Array): Promise<void> {
    const { disk } = this.#ports;
    const snapshot = this.#machine.snapshot(); // frozen now, whatever is applied during the write
    const dirtyBefore = this.#dirty;
    try {
      const tempPath = `${this.#directory}/checkpoint.new`;
      const file = await disk.open(tempPath, { create: true });
      if (file === undefined) throw new AlthingError("DISK_FAILED", `Cannot create ${tempPath}`);
      try {
        await file.truncate(0);
        const writer = new RecordWriter(file, this.#ports.kernels);
        await writer.header();
        await writer.record(meta);
        for await (const chunk of snapshot.chunks()) await writer.record(chunk);
        await writer.end();
        await file.sync();
      } finally {
        await file.close();
      }
      await disk.rename(tempPath, `${this.#directory}/checkpoint`);
      await disk.syncDirectory(this.#directory);
    } finally {
      snapshot.close();
    }
    this.#dirty -= dirtyBefore;
  }
}

export class RecordWriter {
  readonly #file: DiskFile;
  readonly #kernels: Kernels;
  #at = 0;
  #count = 0;

  constructor(file: DiskFile, kernels: Kernels) {
    this.#file = file;
    this.#kernels = kernels;
  }

  async header(): Promise<void> {
    await this.#write([new ByteWriter(HEADER).u32(MAGIC).u8(VERSION).finish()]);
  }

  async record(bytes: Uint8Array): Promise<void> {
    if (bytes.length === 0) return; // an empty record marks the end
    this.#count++;
    await this.#write([new ByteWriter(8).u32(bytes.length).u32(this.#kernels.crc32(bytes)).finish(), bytes]);
  }

  async end(): Promise<void> {
    const count = new ByteWriter(8).u53(this.#count).finish();
    await this.#write([new ByteWriter(8).u32(0).u32(this.#kernels.crc32(count)).finish(), count]);
  }

  async #write(buffers: readonly Uint8Array[]): Promise<void> {
    await this.#file.write(buffers, this.#at);
    for (const buffer of buffers) this.#at += buffer.length;
  }
}

export class RecordReader {
  readonly #file: DiskFile;
  readonly #kernels: Kernels;
  #at = 0;
  #count = 0;
  #fileBytes: number | undefined;

  constructor(file: DiskFile, kernels: Kernels) {
    this.#file = file;
    this.#kernels = kernels;
  }

  async header(): Promise<void> {
    const head = new ByteReader(await this.#read(HEADER));
    if (head.u32() !== MAGIC) throw corrupt(this.#file.path, "not a checkpoint");
    const version = head.u8();
    if (version > VERSION) {
      throw new AlthingError(
        "DATA_NEWER",
        `Cannot read ${this.#file.path}: format ${version} is newer than this version knows`,
      );
    }
  }

  /** The next record; undefined at the end. */
  async next(): Promise<Uint8Array | undefined> {
    const head = new ByteReader(await this.#read(8));
    const length = head.u32();
    const crc = head.u32();
    // A corrupt length must not allocate gigabytes. Any fixed limit could reject a valid record.
    this.#fileBytes ??= await this.#file.length();
    if (length > this.#fileBytes - this.#at) throw corrupt(this.#file.path, "a record is longer than the file");
    const bytes = await this.#read(length === 0 ? 8 : length);
    if (this.#kernels.crc32(bytes) !== crc) throw corrupt(this.#file.path, `bad checksum at ${this.#at}`);
    if (length > 0) {
      this.#count++;
      return bytes;
    }
    if (new ByteReader(bytes).u53() !== this.#count) throw corrupt(this.#file.path, "records are missing");
    return undefined;
  }

  async *chunks(): AsyncGenerator<Uint8Array> {
    for (;;) {
      const chunk = await this.next();
      if (chunk === undefined) return;
      yield chunk;
    }
  }

  async #read(length: number): Promise<Uint8Array> {
    const bytes = new Uint8Array(length);
    const bytesRead = await this.#file.read(bytes, this.#at);
    if (bytesRead < length) throw corrupt(this.#file.path, "the file is too short");
    this.#at += length;
    return bytes;
  }
}

function parentOf(directory: string): string {
  const slash = directory.lastIndexOf("/");
  return slash < 0 ? "" : directory.slice(0, slash);
}

function corrupt(path: string, reason: string): AlthingError {
  return new AlthingError("DATA_CORRUPT", `Cannot read ${path}: ${reason}`);
}
