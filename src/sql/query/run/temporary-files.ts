/**
 * Spill files. They are removed when the query ends; those of a crashed process are removed at the next start. They are
 * never synced, because they are not needed after a crash.
 *
 * temporary-files/leave-reserve. The files leave twice the disk's reserve free, and a tenth of the space above that. A
 *     node rejects writes when it reaches the reserve, so a query must not bring it near.
 * temporary-files/user-share. Each user has a share of the remaining space (ledger/leaves-room).
 */
import {
  type Account,
  Holding,
  isWithinShare,
  type Ledger,
  Resource,
  type ResourceSpec,
} from "../../../base/ledger.ts";
import type { Disk, DiskFile } from "../../../ports/disk.ts";
import { SqlError } from "../../sql-error.ts";

/** What operators need of the files. A query thread implements it with calls to the main thread. */
export interface RowsFiles {
  create(): Promise<RowsFile>;
}

export type RowsFile = Pick<TemporaryFile, "length" | "append" | "read" | "remove">;

/** The free space is measured after this fraction of the reserve was written. */
const MEASURED_FRACTION = 1 / 32;
/** temporary-files/leave-reserve */
const [RESERVES_LEFT, FRACTION_LEFT] = [2, 0.1];

/** Its limit is not fixed, but follows the free space. */
const SPEC: ResourceSpec = {
  name: "sql_temporary_file_bytes",
  unit: "bytes of temporary files",
  max: Number.POSITIVE_INFINITY,
  next: "close open cursors, process fewer rows at a time, or free space on the disk",
};

export class TemporaryFiles {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #reserveBytes: number;
  readonly #bytes: Resource;
  #next = 0;
  /** The limit for all files together, as of the last measurement. */
  #bytesMax = 0;
  #unmeasuredBytes = 0;
  /** Charged, but not yet on the disk. */
  #unwrittenBytes = 0;

  private constructor(disk: Disk, directory: string, reserveBytes: number, bytes: Resource) {
    this.#disk = disk;
    this.#directory = directory;
    this.#reserveBytes = reserveBytes;
    this.#bytes = bytes;
  }

  /** The directory must be reserved for these files. Without a reserve they have no limit. */
  static async open(disk: Disk, directory: string, reserveBytes = 0, ledger?: Ledger): Promise<TemporaryFiles> {
    await disk.makeDirectory(directory);
    for (const name of await disk.list(directory)) await disk.remove(`${directory}/${name}`);
    return new TemporaryFiles(disk, directory, reserveBytes, ledger?.resource(SPEC) ?? new Resource(SPEC));
  }

  /** The files of one user. */
  of(account: Account): RowsFiles {
    return { create: () => this.#create(account) };
  }

  async #create(account: Account): Promise<TemporaryFile> {
    const path = `${this.#directory}/${++this.#next}.rows`;
    const file = await this.#disk.open(path, { create: true });
    if (file === undefined) throw new SqlError("58030", "could not create temporary file");
    const held = new Holding(this.#bytes, account);
    return new TemporaryFile(this.#disk, file, held, (bytes, write) => this.#withSpace(held, bytes, write));
  }

  /** Charges `bytes`, and then runs `write`. Fails with 53100. */
  async #withSpace(held: Holding, bytes: number, write: () => Promise<void>): Promise<void> {
    if (this.#reserveBytes > 0) {
      this.#unmeasuredBytes += bytes;
      const isStale = this.#unmeasuredBytes >= MEASURED_FRACTION * this.#reserveBytes;
      if (isStale || !this.#fits(held.account, bytes)) await this.#measure();
      if (!this.#fits(held.account, bytes)) throw this.#rejection(held.account);
    }
    held.charge(bytes);
    this.#unwrittenBytes += bytes;
    try {
      await write();
    } finally {
      this.#unwrittenBytes -= bytes;
    }
  }

  /** temporary-files/user-share */
  #fits(account: Account, bytes: number): boolean {
    return isWithinShare(this.#bytes.heldBy(account) + bytes, this.#bytes.used + bytes, this.#bytesMax);
  }

  /** temporary-files/leave-reserve */
  async #measure(): Promise<void> {
    this.#unmeasuredBytes = 0;
    const written = (): number => this.#bytes.used - this.#unwrittenBytes;
    const before = written();
    const freeBytes = await this.#disk.freeBytes();
    const spareBytes = freeBytes + Math.min(before, written()) - RESERVES_LEFT * this.#reserveBytes;
    this.#bytesMax = Math.max(0, Math.floor(spareBytes * (1 - FRACTION_LEFT)));
  }

  #rejection(account: Account): SqlError {
    this.#bytes.rejections++;
    const detail =
      `User ${account} holds ${this.#bytes.heldBy(account)} ${SPEC.unit}, and more would exceed its share of the ` +
      `${this.#bytesMax} that the disk can spare (limits.diskReserveBytes); ${SPEC.next}.`;
    return new SqlError("53100", "could not write to temporary file: too little free disk space", { detail });
  }
}

type WithSpace = (bytes: number, write: () => Promise<void>) => Promise<void>;

export class TemporaryFile {
  readonly #disk: Disk;
  readonly #file: DiskFile;
  readonly #held: Holding;
  readonly #withSpace: WithSpace;
  #length = 0;
  #isRemoved = false;

  constructor(disk: Disk, file: DiskFile, held: Holding, withSpace: WithSpace) {
    this.#disk = disk;
    this.#file = file;
    this.#held = held;
    this.#withSpace = withSpace;
  }

  get length(): number {
    return this.#length;
  }

  async append(bytes: Uint8Array): Promise<void> {
    const at = this.#length;
    this.#length += bytes.length;
    await this.#withSpace(bytes.length, async () => {
      if (this.#isRemoved) return this.#held.close(); // its query has ended while the free space was measured
      // The OS may delay a write while other files are synced
      await this.#file.write([bytes], at, { isBackground: true });
    });
  }

  /** Returns fewer bytes at the end of the file. */
  async read(at: number, length: number): Promise<Uint8Array> {
    const target = new Uint8Array(Math.min(length, this.#length - at));
    await this.#file.read(target, at);
    return target;
  }

  async remove(): Promise<void> {
    this.#isRemoved = true;
    try {
      await this.#file.close();
      await this.#disk.remove(this.#file.path);
    } finally {
      this.#held.close();
    }
  }
}
