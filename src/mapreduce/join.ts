/**
 * Equi-joins of two inputs. `join` shuffles both by key, and holds the right records of one key in memory.
 * Source  Blanas et al. 2010 (improved repartition join, and broadcast join).
 *
 * job-join/as-sql. The pairs are those of the SQL join of the same type. A null or undefined key matches nothing.
 */
import { AlthingError } from "../base/errors.ts";
import { checkKnownOptions } from "../base/known-options.ts";
import { json, str, tuple, u32 } from "./codecs.ts";
import { rejectPromise } from "./engine/task.ts";
import { isAsync } from "./is-async.ts";
import { type EmitOutput, type Input, type Job, type JobOptions, job, type TaskContext } from "./job.ts";

export type JoinType = "inner" | "left" | "right" | "full";

/** Keys are compared as strings, so the CSV field "7" matches the JSON number 7. */
export type JoinKey = string | number | bigint | boolean | null | undefined;

const passedOn = ["name", "output", "outputs", "sideFiles", "badRecords"] as const;

export interface JoinOptions<L, R, T extends JoinType>
  extends Pick<JobOptions<unknown, unknown, unknown>, (typeof passedOn)[number]> {
  /** The input that is streamed: the larger one, or the one with many records for each key. */
  readonly left: Input<L>;
  readonly right: Input<R>;
  readonly leftKey: (record: L) => JoinKey;
  readonly rightKey: (record: R) => JoinKey;
  /** Default `inner`. */
  readonly type?: T;
  /** Called for each pair. In an outer join, the missing record is undefined. */
  readonly select: (
    left: T extends "right" | "full" ? L | undefined : L,
    right: T extends "left" | "full" ? R | undefined : R,
    emit: EmitOutput,
    context: TaskContext,
  ) => void;
}

/** The sort order within a group. */
const [RIGHT, LEFT, RIGHT_WITHOUT_KEY, LEFT_WITHOUT_KEY] = [0, 1, 2, 3];

/** A reduce-side join. Records are shuffled as with `json()`. Fails with REQUEST_INVALID. */
export function join<L, R, T extends JoinType = "inner">(
  options: JoinOptions<L, R, T> & { readonly partitions?: number },
): Job<L | R, readonly [string, number], unknown> {
  const { left, right, leftKey, rightKey, partitions } = options;
  const { keepsLeft, keepsRight, select, common } = joinParts(
    options,
    ["inner", "left", "right", "full"],
    "partitions",
  );
  return job<L | R, readonly [string, number], unknown>({
    ...common,
    ...(partitions === undefined ? {} : { partitions }),
    input: [left, right],
    key: tuple(str, u32),
    value: json(),
    groupBy: 1,
    map(record, emit, { input }) {
      const isLeft = input === 0;
      const key = joinKeyOf(isLeft ? leftKey(record as L) : rightKey(record as R)); // by the index of the input
      if (key !== undefined) emit([key, isLeft ? LEFT : RIGHT], record);
      else if (isLeft ? keepsLeft : keepsRight) emit(["", isLeft ? LEFT_WITHOUT_KEY : RIGHT_WITHOUT_KEY], record);
    },
    reduce(_key, records, emit, context) {
      const rights: unknown[] = [];
      let isMatched = false;
      for (const record of records) {
        const [, side] = records.key;
        if (side === RIGHT) rights.push(record);
        else if (side === RIGHT_WITHOUT_KEY) select(undefined, record, emit, context);
        else if (side === LEFT && rights.length > 0) {
          isMatched = true;
          for (const other of rights) select(record, other, emit, context);
        } else if (keepsLeft) select(record, undefined, emit, context);
      }
      if (keepsRight && !isMatched) for (const other of rights) select(undefined, other, emit, context);
    },
  });
}

interface JoinParts {
  readonly keepsLeft: boolean;
  readonly keepsRight: boolean;
  readonly select: (left: unknown, right: unknown, emit: EmitOutput, context: TaskContext) => void;
  /** The options for `job()`. */
  readonly common: Pick<JobOptions<unknown, unknown, unknown>, (typeof passedOn)[number]>;
}

/** Validates the options that both joins have. Fails with REQUEST_INVALID. */
export function joinParts<L, R, T extends JoinType>(
  options: JoinOptions<L, R, T>,
  types: readonly JoinType[],
  ...further: readonly string[]
): JoinParts {
  const functions = ["leftKey", "rightKey", "select"] as const;
  checkKnownOptions("define the join", options, ["left", "right", "type", ...functions, ...passedOn, ...further]);
  const type: JoinType = options.type ?? "inner";
  if (!types.includes(type)) throw invalidJoin(`\`type\` must be one of ${types.join(", ")}`);
  for (const name of functions) {
    if (typeof options[name] !== "function" || isAsync(options[name]))
      throw invalidJoin(`\`${name}\` must be a function, without \`async\``);
  }
  if (options.select.length < 3) throw invalidJoin("`select` must declare `emit`, and pass its result to it");
  for (const side of ["left", "right"] as const) {
    const format = (options[side] as Partial<Input<unknown>> | undefined)?.format; // jobs run without a type check
    if (format === undefined || format.hasByteRecords === true)
      throw invalidJoin(`\`${side}\` must be a format of strings or objects, such as \`csv("users.csv")\``);
  }
  const select = options.select as (...args: Parameters<JoinParts["select"]>) => unknown; // by the type of the join
  const given = passedOn.flatMap((name) => (options[name] === undefined ? [] : [[name, options[name]] as const]));
  return {
    keepsLeft: type === "left" || type === "full",
    keepsRight: type === "right" || type === "full",
    select: (left, right, emit, context) => rejectPromise("select", select(left, right, emit, context)),
    common: { name: "join", ...Object.fromEntries(given) },
  };
}

/** Undefined: the record matches nothing. */
export function joinKeyOf(key: JoinKey): string | undefined {
  if (key === null || key === undefined) return undefined;
  if (typeof key === "object")
    throw new TypeError("Cannot join by an object: return a string, such as JSON.stringify([a, b]) for two columns");
  return String(key);
}

export const invalidJoin = (reason: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot define the join: ${reason}`);
