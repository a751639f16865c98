/** A backup target in memory, and a codec without threads, for tests and simulations. */
import { zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { concatBytes } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import type { Random } from "../../ports/random.ts";
import type { BackupCodec } from "../format/frames.ts";
import type { BackupTarget, TargetFile } from "../format/target.ts";

export const syncCodec = (random: Pick<Random, "bytes">): BackupCodec => ({
  kernels: nodeKernels,
  randomBytes: (length) => random.bytes(length),
  compress: async (bytes) => new Uint8Array(zstdCompressSync(bytes)),
  decompress: async (bytes, length) => new Uint8Array(zstdDecompressSync(bytes, { maxOutputLength: length })),
});

/** Called before each operation. It may delay the operation, or fail it. */
export type TargetFault = (operation: "put" | "sync" | "get" | "list" | "delete", name: string) => Promise<void> | void;

export class MemoryTarget implements BackupTarget {
  readonly url: string;
  readonly files: Map<string, Uint8Array>;
  readonly #fault: TargetFault;
  readonly #signal: AbortSignal | undefined;

  constructor(
    options: {
      readonly url?: string;
      readonly files?: Map<string, Uint8Array>;
      readonly fault?: TargetFault;
      readonly signal?: AbortSignal | undefined;
    } = {},
  ) {
    this.url = options.url ?? "/backups";
    this.files = options.files ?? new Map<string, Uint8Array>();
    this.#fault = options.fault ?? (() => undefined);
    this.#signal = options.signal;
  }

  async put(name: string, ...parts: readonly Uint8Array[]): Promise<void> {
    await this.#before("put", name);
    this.files.set(name, concatBytes(parts));
  }

  async putIfAbsent(name: string, bytes: Uint8Array): Promise<void> {
    await this.#before("put", name);
    if (!this.files.has(name)) this.files.set(name, bytes.slice());
  }

  sync(name: string): Promise<void> {
    return this.#before("sync", name);
  }

  async get(name: string, part?: { offset: number; length: number }): Promise<Uint8Array | undefined> {
    await this.#before("get", name);
    return this.files.get(name)?.slice(part?.offset, part && part.offset + part.length);
  }

  async *list(folder: string): AsyncGenerator<TargetFile, void, undefined> {
    await this.#before("list", folder);
    for (const [name, { length }] of [...this.files]) if (name.startsWith(folder)) yield { name, bytes: length };
  }

  async delete(name: string): Promise<void> {
    await this.#before("delete", name);
    this.files.delete(name);
  }

  close(): void {}

  async #before(...call: Parameters<TargetFault>): Promise<void> {
    await this.#fault(...call);
    if (this.#signal?.aborted === true) throw new AlthingError("ABORTED", "Cannot use the target: it was aborted");
  }
}
