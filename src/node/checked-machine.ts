/**
 * The boundary between a group and an application's state machine. Althing's own machines keep the contract of
 * `group/state-machine.ts`, but JavaScript can return anything and reuse any buffer. Without these checks, such a
 * mistake would be written to a checkpoint or sent to another replica, and found only when that is read.
 */
import { ByteWriter, utf8 } from "../base/bytes.ts";
import { AlthingError, messageOf } from "../base/errors.ts";
import type { Steps } from "../base/slices.ts";
import { type ApplyPoint, MachineError, type MachineSnapshot, type StateMachine } from "../group/state-machine.ts";

/** The largest snapshot chunk, request or response: half the capacity of a frame between nodes. */
const MESSAGE_BYTES_MAX = 32 * 1024 * 1024;

/**
 * Returns a copy, so that the caller may reuse its buffer. `action` completes "Cannot …", and `name` is the subject of
 * the reason. Throws `AlthingError` REQUEST_INVALID.
 */
export function copyOfBytes(action: string, name: string, value: unknown): Uint8Array {
  if (value instanceof Uint8Array) return new Uint8Array(value);
  const kind = typeof value === "object" ? (value?.constructor?.name ?? "null") : typeof value;
  throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${name} must be a Uint8Array, but has the type ${kind}`);
}

/** As `copyOfBytes`, for bytes that travel in one frame. Also throws REQUEST_TOO_LARGE. */
export function copyOfMessage(action: string, name: string, value: unknown): Uint8Array {
  if (!(value instanceof Uint8Array) || value.length <= MESSAGE_BYTES_MAX) return copyOfBytes(action, name, value);
  throw new AlthingError(
    "REQUEST_TOO_LARGE",
    `Cannot ${action}: ${name} has ${value.length} bytes, and the limit is ${MESSAGE_BYTES_MAX}; split it`,
  );
}

/**
 * Exceptions of `apply`, `applyInSlices` and `entryApplied` become `MachineError`. The group reads only a complete
 * state, but the application can call `query` and `exportSnapshot` at any time. These throw CONFLICT instead of
 * returning a partial state.
 */
export function checkedMachine<Result, Query, QueryResult>(
  machine: StateMachine<Result, Query, QueryResult>,
): StateMachine<Result, Query, QueryResult> {
  const { results, durable } = machine;
  let isRestoring = false;
  let isMidEntry = false;
  const checkRestored = (action: string): void => {
    if (isRestoring) throw new AlthingError("CONFLICT", `Cannot ${action}: a snapshot is being installed; retry`);
  };
  return {
    // The command is copied because the log retains it for other replicas, and the machine may keep and change it.
    apply: (command, point) => applying(point, () => synchronous(machine.apply(new Uint8Array(command), point))),
    applyInSlices(command, point, meter) {
      isMidEntry = true; // this is called for every command, before `apply`
      const steps = applying(point, () => machine.applyInSlices?.(new Uint8Array(command), point, meter));
      return steps && applyingSlices(point, steps);
    },
    entryApplied(index) {
      isMidEntry = false;
      applying({ index }, () => machine.entryApplied?.(index));
    },
    query(query) {
      checkRestored("read");
      return machine.query(query);
    },
    results: {
      encode: (result) => copyOfBytes("save a result", "the value of results.encode()", results.encode(result)),
      decode: (bytes) => results.decode(bytes),
      isOver: (result, bytes) => results.isOver?.(result, bytes) ?? false,
    },
    snapshot() {
      checkRestored("export the state");
      if (isMidEntry)
        throw new AlthingError("CONFLICT", "Cannot export the state: a log entry is partially applied; retry later");
      return checkedSnapshot(machine.snapshot());
    },
    async restore(chunks) {
      isRestoring = true;
      await machine.restore(originalChunks(chunks));
      isRestoring = false;
      isMidEntry = false;
    },
    ...(durable && { durable }),
  };
}

function synchronous<Result>(result: Result): Result {
  if (!(result instanceof Promise)) return result;
  result.catch(() => undefined); // a rejection would end the process
  throw new TypeError("apply() must not be async or return a promise");
}

function applying<T>(point: Pick<ApplyPoint, "index">, work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw machineError(point, error);
  }
}

function* applyingSlices<Result>(point: ApplyPoint, steps: Steps<Result>): Steps<Result> {
  try {
    return yield* steps;
  } catch (error) {
    throw machineError(point, error);
  }
}

function machineError({ index }: Pick<ApplyPoint, "index">, cause: unknown): MachineError {
  const next = "the entry is committed, so fix the state machine and restart the node";
  return new MachineError(`Cannot apply log entry ${index}: ${messageOf(cause)}; ${next}`, { cause });
}

/** A transfer holds several chunks at a time, so each is copied. */
function checkedSnapshot(snapshot: MachineSnapshot): MachineSnapshot {
  return {
    async *chunks() {
      for await (const chunk of snapshot.chunks()) yield escaped(copyOfMessage("write a snapshot", "a chunk", chunk));
    },
    close: () => snapshot.close(),
  };
}

/** Checkpoints and transfers skip empty chunks. So this precedes them, and any chunk that itself begins with it. */
const ESCAPE = utf8("\0althing chunk\0");

const beginsWithEscape = (chunk: Uint8Array): boolean => ESCAPE.every((byte, i) => chunk[i] === byte);

function escaped(chunk: Uint8Array): Uint8Array {
  if (chunk.length > 0 && !beginsWithEscape(chunk)) return chunk;
  return new ByteWriter(ESCAPE.length + chunk.length).raw(ESCAPE).raw(chunk).finish();
}

/** Converts the chunks of a checked machine's snapshot into those that the application's machine has yielded. */
export async function* originalChunks(chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  for await (const chunk of chunks) yield beginsWithEscape(chunk) ? chunk.slice(ESCAPE.length) : chunk;
}
