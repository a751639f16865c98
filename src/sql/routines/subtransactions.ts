/**
 * The subtransactions of the running blocks with EXCEPTION.
 *
 * routines/lazy-savepoint. A subtransaction gets its savepoint before the first statement that may write or lock, also
 *     if a function that it calls runs that statement. Most blocks that catch errors of casts need none.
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
  hasSavepoint: boolean;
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
      hasSavepoint: false,
    };
    this.#open.push(subtransaction);
    return subtransaction;
  }

  /** routines/lazy-savepoint */
  *beforeWrite(): Coroutine<void> {
    if (this.#open.at(-1)?.hasSavepoint !== false) return;
    for (const each of this.#open) {
      if (each.hasSavepoint) continue;
      yield* awaited(each.block.savepoint(NAME));
      each.hasSavepoint = true;
    }
  }

  /** Ends the innermost subtransaction, and keeps its changes. */
  release({ block, isReadOnly, hasSavepoint }: Subtransaction): MaybePromise<void> {
    this.#open.pop();
    return andThen(hasSavepoint ? block.release(NAME) : undefined, () => {
      block.isReadOnly = isReadOnly;
    });
  }

  /** Ends the innermost subtransaction, and undoes its changes. Fails if the whole transaction has been aborted. */
  *rollBack({ block, state, portals, isReadOnly, hasSavepoint }: Subtransaction): Coroutine<void> {
    this.#open.pop();
    if (hasSavepoint) {
      yield* awaited(block.rollBackTo(NAME));
      yield* awaited(block.release(NAME));
    }
    block.state = state;
    block.isReadOnly = isReadOnly;
    this.#session.closePortals(portals);
    this.#session.advisoryLocks.unpin(state.advisoryPins ?? 0);
    this.#session.report();
  }
}
