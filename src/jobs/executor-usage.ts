/**
 * Measures what an executor uses of its machine. Only Linux reports it.
 *
 * executor/bounded-usage. The limits cover every process in an executor's sandbox, and every file that they write.
 *     Buffers do not count toward the heap limit of Node.js, so the resident memory is measured.
 */
import { readdir, readFile } from "node:fs/promises";
import { totalmem } from "node:os";
import { diskSpace } from "../host/disk-space.ts";

export interface UsageLimits {
  readonly heapMb: number;
  /** The free space that the disk of `directory` must keep. */
  readonly reserveBytes: number;
  readonly directory: string;
}

/** The `/proc` of a sandbox, whose processes all count, or the machine's and the one process that counts. */
export type Processes = { readonly proc: string; readonly pid: number; readonly isSandbox: boolean };

const MIB = 2 ** 20;
const PAGE_BYTES = 4096;
const PROCESSES_MAX = 512;
/** The share of the machine's memory that one sandbox may have, whatever its job asks for. */
const MACHINE_SHARE = 0.5;

/** Why the executor must be killed, if it must. Fails if it has exited. */
export async function excessOf({ proc, pid, isSandbox }: Processes, limits: UsageLimits): Promise<string | undefined> {
  const pids = isSandbox ? (await readdir(proc)).map(Number).filter((one) => one > 0) : [pid];
  if (pids.length > PROCESSES_MAX) return `It has started more than ${PROCESSES_MAX} processes`;
  let pages = 0;
  for (const one of pids) {
    const [, resident = 0, shared = 0] = (await readFile(`${proc}/${one}/statm`, "utf8").catch(() => ""))
      .split(" ")
      .map(Number);
    pages += one === pid ? resident : resident - shared; // programs share the pages of their libraries
  }
  const constrained = process.constrainedMemory();
  const machineMb = Math.min(totalmem(), constrained > 0 ? constrained : Number.POSITIVE_INFINITY) / MIB;
  const limitMb = Math.floor(
    Math.min(2 * limits.heapMb + 256, isSandbox ? MACHINE_SHARE * machineMb : Number.POSITIVE_INFINITY),
  );
  if (pages * PAGE_BYTES > limitMb * MIB) return `It needs more than ${limitMb} MiB of memory, with its buffers`;
  if (limits.reserveBytes === 0) return undefined;
  const { freeBytes } = await diskSpace(limits.directory);
  if (freeBytes >= limits.reserveBytes) return undefined;
  return `The node's disk has less than ${Math.round(limits.reserveBytes / MIB)} MiB left`;
}
