/**
 * The attributes and updates of one run in this process.
 * Leaves  writing to `live-run.ts`, and reading to `engine/run-stream.ts`.
 *
 * saga-publish/once. A call of the saga function has a journal entry, and a replay skips the calls that have one. So
 *     nothing is published twice, and neither the state nor an attribute returns to an older value.
 *
 * A call is identified by the operation before it: `charge/2` is the second call after the step `charge`. A deployment
 * may therefore add and remove calls without a new version, and without affecting the calls after other operations.
 */
import { type AttributeChanges, type Attributes, changedAttributes } from "../attributes.ts";
import type { Entry, JsonValue } from "../entry.ts";
import { UsageError } from "../failure.ts";
import { type StoredUpdate, UPDATE_CHARS_MAX } from "../updates.ts";

export type Publication =
  | { readonly type: StoredUpdate["type"]; readonly value: unknown }
  | { readonly type: "attributes"; readonly changes: AttributeChanges };

export interface Published {
  readonly entry: Extract<Entry, { readonly type: "published" }>;
  /** Absent: the attributes have changed. */
  readonly update?: StoredUpdate;
}

export class Publisher {
  attributes: Attributes | undefined;
  /** The id of the last update. */
  #count = 0;
  readonly #recorded = new Set<string>();

  /** `entries` include the last checkpoint, if there is one. */
  constructor(entries: readonly Entry[], attributes: Attributes | undefined) {
    this.attributes = attributes;
    for (const entry of entries) {
      if (entry.type === "checkpoint") this.#count = entry.updates ?? 0;
      if (entry.type !== "published") continue;
      this.#count = entry.update ?? this.#count;
      if (entry.call !== undefined) this.#recorded.add(entry.call);
    }
  }

  /** Adds the last id to a checkpoint, because the entries before it are deleted. */
  completed(entry: Entry): Entry {
    return entry.type === "checkpoint" && this.#count > 0 ? { ...entry, updates: this.#count } : entry;
  }

  /**
   * Returns what the caller must write, or undefined in a replay. `call` is undefined inside a step, whose code is not
   * replayed. Throws for an invalid value, and then has changed nothing.
   */
  publish(call: string | undefined, what: Publication, encode: (value: unknown) => JsonValue): Published | undefined {
    if (call !== undefined && this.#recorded.delete(call)) return undefined; // saga-publish/once
    const entry = { type: "published", ...(call === undefined ? {} : { call }) } as const;
    if (what.type === "attributes") {
      // A change of the state row resets the count of crashes, so a step that kills its process would never be parked.
      if (call === undefined)
        throw new UsageError("Cannot set the attributes: a step cannot set them; call it after that step");
      this.attributes = changedAttributes(this.attributes, what.changes);
      return { entry };
    }
    const data = encode(what.value);
    if (data !== undefined && data.length > UPDATE_CHARS_MAX) {
      const reason = `it has ${data.length} characters, and at most ${UPDATE_CHARS_MAX} are allowed`;
      throw new UsageError(`Cannot publish the ${what.type}: ${reason}`);
    }
    const id = ++this.#count; // saga-updates/numbered
    return { entry: { ...entry, update: id }, update: { id, type: what.type, data } };
  }
}
