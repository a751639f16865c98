/**
 * The subtransactions of the running blocks with EXCEPTION.
 *
 * routines/lazy-savepoint. A subtransaction gets its savepoint before the first statement that may write or lock, also
 *     if a function that it calls runs that statement. Most blocks that catch errors of casts need none.
 * routines/own-savepoint. A subtransaction refers to its savepoint by number. If an inner one fails to end, its
 *     savepoint remains until an outer one rolls back past it.
 */
import type { SessionContext } from "../execution/session-context.ts";
import { andThen, awaited, type Coroutine, type MaybePromise } from "../maybe-promise.ts";
import { portalsCreated } from "../state/portal.ts";
import type { BlockState, TransactionBlock } from "../state/transaction-block.ts";

export interface Subtransaction {
  readonly block: TransactionBlock;
  readonly state: BlockState;
  readonly portals: number;
  /** `set_config` changes it without a savepoint. */
  readonly isReadOnly: boolean;
  /** routines/own-savepoint */
  savepoint: number | undefined;
}

/** No identifier is empty, so SQL cannot name it. */
const NAME = "";

export class Subtransactions {
  readonly #session: SessionContext;
  readonly #open: Subtransaction[] = [];

  constructor(session: SessionContext) {
    this.#session = session;
  }

  get isActive(): boolean {
    return this.#open.length > 0;
  }

  begin(block: TransactionBlock): Subtransaction {
    const subtransaction = {
      block,
      state: block.state,
      isReadOnly: block.isReadOnly,
      portals: portalsCreated(),
      savepoint: undefined,
    };
    this.#open.push(subtransaction);
    return subtransaction;
  }

  /** routines/lazy-savepoint */
  *beforeWrite(): Coroutine<void> {
    if (this.#open.at(-1)?.savepoint !== undefined) return;
    for (const each of this.#open) each.savepoint ??= yield* awaited(each.block.savepoint(NAME));
  }

  /** Ends the innermost subtransaction, and keeps its changes. After a failure it is still open, for `rollBack`. */
  release({ block, isReadOnly, savepoint }: Subtransaction): MaybePromise<void> {
    return andThen(savepoint === undefined ? undefined : block.release(savepoint), () => {
      this.#open.pop();
      block.isReadOnly = isReadOnly;
    });
  }

  /** Ends the innermost subtransaction, and undoes its changes. Fails if the whole transaction has been aborted. */
  *rollBack({ block, state, portals, isReadOnly, savepoint }: Subtransaction): Coroutine<void> {
    this.#open.pop();
    this.#session.sequenceValues.rollBack(block.state.draft, state.draft);
    if (savepoint !== undefined) {
      yield* awaited(block.rollBackTo(savepoint));
      yield* awaited(block.release(savepoint));
    }
    block.state = state;
    block.isReadOnly = isReadOnly;
    this.#session.closePortals(portals);
    this.#session.advisoryLocks.unpin(state.advisoryPins ?? 0);
    this.#session.report();
  }
}
