/** The types of `sql.changes()`. `client/sql/changes.ts` implements them. */

export interface ChangeFeedOptions {
  /** From `pg_create_logical_replication_slot(name, 'pgoutput')`. One consumer at a time can read it. */
  readonly slot: string;
  readonly publications: readonly string[];
  /** Skips the transactions up to this position of a commit. Default: those that were acknowledged. */
  readonly after?: string | undefined;
  /** Acknowledges the transactions that the loop has passed. Default true. */
  readonly autoAcknowledge?: boolean | undefined;
  /** Ends the loop with ABORTED. */
  readonly signal?: AbortSignal | undefined;
}

/** `old` has the columns of the replica identity: by default, the primary key. */
export type Change<Row> =
  | (ChangedRelation & { readonly type: "insert"; readonly new: Row })
  | (ChangedRelation & { readonly type: "update"; readonly old: Partial<Row>; readonly new: Row })
  | (ChangedRelation & { readonly type: "delete"; readonly old: Partial<Row> })
  | (ChangedRelation & { readonly type: "truncate" })
  /** Follows the changes of a transaction. Later positions are greater, also as strings. */
  | { readonly type: "commit"; readonly position: string; readonly time: Date };

interface ChangedRelation {
  readonly schema: string;
  readonly table: string;
}

/** Waits for new changes until the loop is left. Fails as statements do; with 55000 if the slot was invalidated. */
export interface ChangeFeed<Row> extends AsyncIterable<Change<Row>> {
  /** Releases the transactions up to this position of a commit. The slot does not return them again. */
  acknowledge(position: string): Promise<void>;
}
