/**
 * Checks the two meta pages of an LMDB file (mdb.c, `MDB_meta`) before LMDB reads them. The binding crashes the process
 * when LMDB fails to open an environment, so this file detects the causes of such a failure first.
 */
import { accessSync, closeSync, constants, fstatSync, openSync, readSync, rmSync } from "node:fs";
import { endianness } from "node:os";
import { join } from "node:path";
import { AlthingError } from "../../base/errors.ts";
import { diskError, errnoOf } from "../disk-error.ts";
import { diskSpaceSync } from "../disk-space.ts";

const META_PAGE_FLAG = 0x08;
const MAGIC = 0xbeefc0de;
const DATA_VERSION = 2;
/** MDB_INTEGERKEY. The environments that we create have no other persistent flag. */
const FREE_TREE_FLAGS = 0x08;
const NO_PAGE = 2n ** 64n - 1n;
const PAGE_BYTES_MIN = 512;
const PAGE_BYTES_MAX = 65_536;
const META_BYTES = 160;
const DEPTH_MAX = 32;
/** More than a new environment needs for its first pages. */
const NEW_BYTES = 1024 * 1024;
/** The address space of a process on common 64-bit machines. */
const ADDRESS_BYTES = 2n ** 47n;

/**
 * Prepares `directory` for LMDB. It must not be open anywhere else. Returns false if the file may be shorter than its
 * tree: then only opening it shows whether it is damaged. Throws DATA_CORRUPT, DISK_FULL or DISK_FAILED.
 */
export function prepareLmdb(directory: string): boolean {
  const path = join(directory, "data.mdb");
  try {
    // It only lists readers of earlier processes. If another build wrote it, LMDB would fail to open.
    rmSync(join(directory, "lock.mdb"), { force: true });
    accessSync(directory, constants.R_OK | constants.W_OK | constants.X_OK);
  } catch (error) {
    throw diskError(`open ${directory}`, error);
  }
  let fd: number;
  try {
    fd = openSync(path, "r+");
  } catch (error) {
    if (errnoOf(error) !== "ENOENT") throw diskError(`open ${path}`, error);
    checkFreeSpace(directory);
    return true;
  }
  try {
    const fileBytes = fstatSync(fd).size;
    if (fileBytes === 0) {
      checkFreeSpace(directory);
      return true;
    }
    const first = readMeta(fd, 0, path);
    const second = readMeta(fd, first.pageBytes, path);
    if (first.pageBytes !== second.pageBytes) throw corruptError(path, "its two meta pages disagree");
    const lastPage = first.transaction > second.transaction ? first.lastPage : second.lastPage;
    return lastPage < BigInt(Math.floor(fileBytes / first.pageBytes));
  } finally {
    closeSync(fd);
  }
}

interface Meta {
  readonly pageBytes: number;
  readonly lastPage: bigint;
  readonly transaction: bigint;
}

/** The offsets are those of a 64-bit machine, in its byte order. */
function readMeta(fd: number, at: number, path: string): Meta {
  const page = new DataView(new ArrayBuffer(META_BYTES));
  if (readSync(fd, page, 0, META_BYTES, at) !== META_BYTES) throw corruptError(path, "it ends within its meta pages");
  const little = endianness() === "LE";
  const u16 = (offset: number): number => page.getUint16(offset, little);
  const u32 = (offset: number): number => page.getUint32(offset, little);
  const u64 = (offset: number): bigint => page.getBigUint64(offset, little);

  if ((u16(18) & META_PAGE_FLAG) === 0 || u32(24) !== MAGIC) throw corruptError(path, "it is not an LMDB file");
  if ((u32(28) & 0xffff) !== DATA_VERSION) throw corruptError(path, "it has another version of the format");
  const pageBytes = u32(48);
  if (pageBytes < PAGE_BYTES_MIN || pageBytes > PAGE_BYTES_MAX || (pageBytes & (pageBytes - 1)) !== 0) {
    throw corruptError(path, `its pages cannot have ${pageBytes} bytes`);
  }
  const mapBytes = u64(40);
  const lastPage = u64(144);
  if (mapBytes > ADDRESS_BYTES || lastPage * BigInt(pageBytes) > ADDRESS_BYTES) {
    throw corruptError(path, "a meta page has sizes that are not possible");
  }
  if (u16(52) !== FREE_TREE_FLAGS || u16(100) !== 0) throw corruptError(path, "a meta page has unknown flags");
  for (const tree of [48, 96]) {
    const root = u64(tree + 40);
    if ((root !== NO_PAGE && root > lastPage) || u16(tree + 6) > DEPTH_MAX) {
      throw corruptError(path, "a meta page has an invalid tree root");
    }
  }
  return { pageBytes, lastPage, transaction: u64(152) };
}

function corruptError(path: string, reason: string): AlthingError {
  return new AlthingError("DATA_CORRUPT", `Cannot open ${path}: ${reason}`, { details: { path } });
}

function checkFreeSpace(directory: string): void {
  if (diskSpaceSync(directory).freeBytes >= NEW_BYTES) return;
  throw new AlthingError("DISK_FULL", `Cannot open ${directory}: the disk has no space for a new file`, {
    details: { directory },
  });
}
