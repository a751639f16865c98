/**
 * `ctx.tx`: how a transaction and its compensation become the attempts of a step. Each takes effect exactly once.
 * Leaves  the rows that record them to `Journal.once` in the cluster's database, and to `sql-step.ts` in PostgreSQL.
 *
 * saga-tx/claim-action. A compensation in the cluster's database first claims the record of the action. If the action
 *     has not committed, there is nothing to undo, and an attempt in flight finds the claim and writes nothing.
 * saga-tx/abort-rolls-back. An attempt that times out or is cancelled is rolled back, even if its function never
 *     returns. Otherwise its locks would block the next attempt, and it could commit after its step has failed.
 */
import { AlthingError } from "../../base/errors.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import type { JsonCompatible } from "../../database/value-codec.ts";
import type { Attempt, SqlDatabase, SqlStepOptions, TxStepOptions, Undo } from "../context.ts";
import type { JsonValue } from "../entry.ts";
import { UsageError } from "../failure.ts";
import { decodePayload } from "../payload.ts";
import { doOnce, undoOnce } from "./sql-step.ts";

export type StepTransaction = DatabaseTransaction<JsonCompatible>;

export interface TxHost {
  readonly run: string;
  /** Differs between two runs that have the same id, one after the other. */
  readonly instance: string;
  /** Commits the writes of `work` together with its result. A second call for the path returns the first result. */
  once(path: string, work: (tx: StepTransaction) => unknown, signal: AbortSignal): Promise<unknown>;
  /** The value as the journal stores it. Throws an error that parks the run if the journal cannot store it. */
  stored(value: unknown): JsonValue;
}

export interface TxStep<T, I> {
  readonly action: (attempt: Attempt, path: string) => Promise<T>;
  readonly compensate: ((attempt: Attempt, undo: Undo<T, I>, path: string) => Promise<void>) | undefined;
}

/** saga-tx/claim-action: the record of an action that was compensated before it committed. Results are strings. */
const PREVENTED = false;

function checked(path: string, recorded: unknown): string | typeof PREVENTED {
  if (typeof recorded === "string" || recorded === PREVENTED) return recorded;
  throw new UsageError(`the record of the transaction ${path} is corrupt`);
}

const resultOf = <T>(recorded: string): T => decodePayload<T>(recorded === "" ? undefined : recorded);

/** As `TxHost.once`, for a transaction of the type `X`. */
type Once<X> = (attempt: Attempt, path: string, work: (tx: X) => unknown) => Promise<unknown>;

/** A transaction that commits together with its record in the journal. */
export function recordedStep<T, I, X>(
  host: Pick<TxHost, "stored">,
  once: Once<X>,
  work: (tx: X) => T | Promise<T>,
  compensate: ((tx: X, undo: Undo<T, I> & { readonly output: T }, attempt: Attempt) => unknown) | undefined,
): TxStep<T, I> {
  const undo = async (attempt: Attempt, known: Undo<T, I>, path: string): Promise<void> => {
    const recorded = checked(path, await once(attempt, path, () => PREVENTED));
    if (typeof recorded !== "string") return; // saga-tx/claim-action
    await once(attempt, `${path}/undo`, async (tx) => {
      await compensate?.(tx, { ...known, output: resultOf<T>(recorded) }, attempt);
    });
  };
  return {
    action: async (attempt, path) => {
      const recorded = checked(path, await once(attempt, path, async (tx) => host.stored(await work(tx)) ?? ""));
      if (typeof recorded === "string") return resultOf<T>(recorded);
      throw new AlthingError("SESSION_EXPIRED", `Cannot do the step ${path}: it has been compensated`);
    },
    compensate: compensate === undefined ? undefined : undo,
  };
}

export function clusterStep<T, I>(
  host: TxHost,
  work: (tx: StepTransaction) => T | Promise<T>,
  compensate: TxStepOptions<T, I>["compensate"],
): TxStep<T, I> {
  return recordedStep<T, I, StepTransaction>(
    host,
    ({ signal }, path, inner) => host.once(path, inner, signal),
    work,
    compensate && ((tx, undo, attempt) => compensate({ ...attempt, tx }, undo)),
  );
}

export function poolStep<T, I>(
  host: TxHost,
  pool: SqlDatabase,
  work: (client: unknown) => T | Promise<T>,
  compensate: SqlStepOptions<T, I, unknown>["compensate"],
): TxStep<T, I> {
  const { run, instance } = host;
  const undo = async ({ signal }: Attempt, known: Undo<T, I>, path: string): Promise<void> => {
    await undoOnce<unknown>({ pool, run, instance, path }, signal, (client, data) =>
      compensate?.(client, { ...known, output: decodePayload<T>(data) }),
    );
  };
  return {
    action: async ({ signal }, path) => {
      const storing = async (client: unknown): Promise<JsonValue> => host.stored(await work(client));
      return decodePayload<T>(await doOnce({ pool, run, instance, path }, signal, storing));
    },
    compensate: compensate === undefined ? undefined : undo,
  };
}
