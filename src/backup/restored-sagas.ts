/** Marks the saga namespaces among the rows of a new cluster (restore-hold/until-released). */
import { BytesError, compareBytes } from "../base/bytes.ts";
import { decodeTuple, encodeTuple } from "../keyspace/tuple.ts";
import { restoreMark, SAGA_PREFIX } from "../node/restore-hold.ts";
import type { KeyspaceRows } from "./keyspace-rows.ts";

type Mark = NonNullable<ReturnType<typeof restoreMark>>;

export class RestoredSagas {
  /** The namespaces with a mark, which may be from an earlier restore. Complete once all rows were read. */
  readonly marked: Set<string> = new Set<string>();
  readonly #wallMs: number;
  readonly #addsMarks: boolean;

  constructor(wallMs: number, addsMarks: boolean) {
    this.#wallMs = wallMs;
    this.#addsMarks = addsMarks;
  }

  /** A namespace without rows after its mark has no runs, and gets none. */
  rowsOf(rows: KeyspaceRows): KeyspaceRows {
    return (visitor) => {
      /** The namespace of the last row, and its mark unless that position has been passed. */
      let current: { readonly prefix: Uint8Array; mark: Mark | undefined } | undefined;
      return rows((key, keyLength, bytes, start, end) => {
        const own = key[1] === SAGA_PREFIX[1] ? key.subarray(0, keyLength) : undefined;
        if (own === undefined || !startsWith(own, SAGA_PREFIX)) return visitor(key, keyLength, bytes, start, end);
        if (current === undefined || !startsWith(own, current.prefix)) current = this.#namespaceAt(own);
        const mark = current?.mark;
        const order = mark === undefined ? -1 : compareBytes(own, mark.key);
        if (current !== undefined && mark !== undefined && order >= 0) {
          current.mark = undefined;
          if (this.#addsMarks || order === 0) this.marked.add(mark.namespace);
          if (this.#addsMarks) visitor(mark.key, mark.key.length, mark.value, 0, mark.value.length);
          if (this.#addsMarks && order === 0) return;
        }
        visitor(key, keyLength, bytes, start, end);
      });
    };
  }

  #namespaceAt(key: Uint8Array): { readonly prefix: Uint8Array; mark: Mark | undefined } | undefined {
    try {
      const [space] = decodeTuple(key);
      if (typeof space !== "string") return undefined;
      return { prefix: encodeTuple([space]), mark: restoreMark(space, this.#wallMs) };
    } catch (error) {
      if (error instanceof BytesError) return undefined; // an administrator can write such a key
      throw error;
    }
  }
}

const startsWith = (key: Uint8Array, prefix: Uint8Array): boolean =>
  compareBytes(key.subarray(0, prefix.length), prefix) === 0;
