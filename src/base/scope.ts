/**
 * Owns    several resources: pass each to `own` once it is open. If the scope ends before `move`, all are closed in
 *         reverse order. Unlike `AsyncDisposableStack`, it calls `close`, and hides no error in a `SuppressedError`.
 */
export interface AsyncCloseable {
  close(): Promise<void> | void;
}

export class Scope {
  #owned: AsyncCloseable[] = [];

  own<T extends AsyncCloseable>(resource: T): T {
    this.#owned.push(resource);
    return resource;
  }

  /** Registers an action for the end of the scope. */
  defer(action: () => Promise<void> | void): void {
    this.#owned.push({ close: action });
  }

  /** Moves everything to a new scope. This one then closes nothing. */
  move(): Scope {
    const next = new Scope();
    next.#owned = this.#owned;
    this.#owned = [];
    return next;
  }

  /** Closes all resources, the newest first, even if one fails. The first error is thrown at the end. */
  async close(): Promise<void> {
    const owned = this.#owned;
    this.#owned = [];
    let failure: { readonly error: unknown } | undefined;
    for (const resource of owned.reverse()) {
      try {
        await resource.close();
      } catch (error) {
        failure ??= { error };
      }
    }
    if (failure !== undefined) throw failure.error;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
