/**
 * Splits a zstd file into its frames. Node.js decompresses the first frame and silently drops the rest, but `pzstd`,
 * `cat a.zst b.zst` and most log writers produce many frames.
 * Source  RFC 8878, section 3.1.
 */
const MAGIC = 0xfd2f_b528;
/** The low four bits may have any value. */
const SKIPPABLE = 0x184d_2a50;
const SKIP_BYTES = 1024 * 1024;
const RLE_BLOCK = 1;

export interface ZstdFrame {
  /** Where it begins in the file. */
  readonly from: number;
  /** The decompressed size, or undefined if the writer did not know it. */
  readonly size: number | undefined;
  readonly chunks: AsyncIterable<Uint8Array>;
}

/** Read each frame to its end before the next. The pages start at `offset`. Fails for truncated or foreign data. */
export async function* zstdFrames(
  pages: AsyncIterable<Uint8Array>,
  offset: number,
): AsyncGenerator<ZstdFrame, void, undefined> {
  const iterator = pages[Symbol.asyncIterator]();
  const input = new Input(iterator, offset);
  try {
    do {
      const front = await input.read(4);
      const magic = front.readUInt32LE();
      if (magic === MAGIC) yield await frameOf(input, front);
      else if ((magic & ~0xf) === SKIPPABLE) {
        for (let left = (await input.read(4)).readUInt32LE(); left > 0; left -= SKIP_BYTES)
          await input.read(Math.min(left, SKIP_BYTES));
      } else throw new Error(`no frame begins at ${input.offset - 4}`);
    } while (await input.has(1));
  } finally {
    await iterator.return?.();
  }
}

async function frameOf(input: Input, magic: Buffer): Promise<ZstdFrame> {
  const from = input.offset - magic.length;
  const descriptor = await input.read(1);
  const flags = descriptor.readUInt8();
  const hasWindow = (flags & 0x20) === 0;
  const dictionaryBytes = (1 << (flags & 3)) >> 1;
  const sizeBytes = flags >> 6 === 0 ? Number(!hasWindow) : 1 << (flags >> 6);
  const rest = await input.read(Number(hasWindow) + dictionaryBytes + sizeBytes);
  const field = rest.subarray(rest.length - sizeBytes);
  const size = field.reduceRight((sum, byte) => sum * 256 + byte, 0) + (sizeBytes === 2 ? 256 : 0);
  const chunks = chunksOf(input, Buffer.concat([magic, descriptor, rest]), flags);
  return { from, size: sizeBytes === 0 ? undefined : size, chunks };
}

/** Yields the header, and then one block at a time. */
async function* chunksOf(input: Input, head: Buffer, flags: number): AsyncGenerator<Uint8Array, void, undefined> {
  yield head;
  for (let isLast = false; !isLast;) {
    const front = await input.read(3);
    const header = front.readUIntLE(0, 3);
    isLast = (header & 1) === 1;
    const contentBytes = ((header >> 1) & 3) === RLE_BLOCK ? 1 : header >> 3;
    const checksumBytes = isLast && (flags & 4) !== 0 ? 4 : 0;
    yield Buffer.concat([front, await input.read(contentBytes + checksumBytes)]);
  }
}

class Input {
  readonly #pages: AsyncIterator<Uint8Array>;
  #rest: Buffer = Buffer.alloc(0);
  offset: number;

  constructor(pages: AsyncIterator<Uint8Array>, offset: number) {
    this.#pages = pages;
    this.offset = offset;
  }

  async has(count: number): Promise<boolean> {
    while (this.#rest.length < count) {
      const page = await this.#pages.next();
      if (page.done === true) return false;
      this.#rest = Buffer.concat([this.#rest, page.value]);
    }
    return true;
  }

  async read(count: number): Promise<Buffer> {
    if (!(await this.has(count))) throw new Error("unexpected end of file");
    const taken = this.#rest.subarray(0, count);
    this.#rest = this.#rest.subarray(count);
    this.offset += count;
    return taken;
  }
}
