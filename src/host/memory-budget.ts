/**
 * The memory that a node may use, from which the limits of its threads derive.
 *
 * memory-budget/follows-limit. The budget is `limits.memoryBytesMax`, or else the limit of the container. Without
 *     either it is the machine's memory or the heap limit, whichever is less, because the heap limit is then the only
 *     sign of how much the node is meant to use.
 */
import { totalmem } from "node:os";
import { getHeapStatistics } from "node:v8";

export interface MachineMemory {
  /** As `process.constrainedMemory()`: 0, or more than the machine has, if there is no limit. */
  readonly containerBytes: number;
  readonly physicalBytes: number;
  readonly heapBytes: number;
}

export interface MemoryBudget {
  /** For all threads together. */
  readonly totalBytes: number;
  /** The most that one heap, or one pool of buffers, may take: half of the memory at which the process is killed. */
  readonly partBytesMax: number;
  /** The limit of this thread's heap. */
  readonly heapBytes: number;
}

const thisMachine = (): MachineMemory => ({
  containerBytes: process.constrainedMemory(),
  physicalBytes: totalmem(),
  heapBytes: getHeapStatistics().heap_size_limit,
});

/** memory-budget/follows-limit. `configuredBytes` is 0 for the default. */
export function memoryBudget(configuredBytes: number, machine: MachineMemory = thisMachine()): MemoryBudget {
  const { containerBytes, physicalBytes, heapBytes } = machine;
  const isConstrained = containerBytes > 0 && containerBytes < physicalBytes;
  const limitBytes = configuredBytes > 0 ? configuredBytes : isConstrained ? containerBytes : undefined;
  const partBytesMax = Math.floor((limitBytes ?? physicalBytes) / 2);
  return {
    totalBytes: limitBytes ?? Math.min(physicalBytes, heapBytes),
    partBytesMax,
    heapBytes: Math.min(heapBytes, partBytesMax),
  };
}
