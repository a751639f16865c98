/**
 * The settings that values depend on, as the statements of one session see them.
 *
 * settings/at-once. A change of `TimeZone`, `DateStyle` or a similar setting applies to the rest of the running
 *     statement and to open cursors. So their environments share one object, which changes in place. A routine with a
 *     SET clause has an object of its own, because its caller may evaluate other rows while it waits.
 */
import type { ValueSettings } from "../values/value-environment.ts";

interface Shared {
  /** The immutable settings that `values` has copied. */
  source: ValueSettings;
  readonly values: ValueSettings;
}

export class CurrentSettings {
  readonly #read: () => ValueSettings;
  #shared: Shared | undefined;

  constructor(read: () => ValueSettings) {
    this.#read = read;
  }

  /** Call it after each change of the session's settings. Returns the shared object. */
  update(): ValueSettings {
    const source = this.#read();
    const shared = (this.#shared ??= { source, values: { ...source } });
    if (shared.source !== source) Object.assign(shared.values, { extensions: undefined }, (shared.source = source));
    return shared.values;
  }

  /** Begins a routine with a SET clause. Call the result after its settings have been restored. */
  enter(): () => void {
    const outer = this.#shared;
    this.#shared = undefined;
    return () => {
      this.#shared = outer;
      this.update();
    };
  }
}
