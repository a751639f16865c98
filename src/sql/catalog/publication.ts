/** The descriptors of publications and subscribers. `publications.ts` interprets them. */
import type { Acl } from "./acl.ts";

interface Named {
  readonly oid: number;
  /** Always 0: it belongs to no schema. */
  readonly schema: number;
  readonly name: string;
  readonly owner: string;
  readonly comment?: string;
}

export const publicationActions = ["insert", "update", "delete", "truncate"] as const;
export type PublicationAction = (typeof publicationActions)[number];

export interface Publication extends Named {
  readonly kind: "publication";
  readonly actions: readonly PublicationAction[];
  readonly isAllTables: boolean;
  /** `publish_via_partition_root` */
  readonly isViaRoot: boolean;
  readonly members: readonly PublicationMember[];
}

/** A table, or all tables of a schema. */
export interface PublicationMember {
  readonly oid: number;
  readonly publication: number;
  readonly type: "table" | "schema";
  readonly target: number;
  /** The numbers of the published columns, ascending. Absent: all. */
  readonly columns?: readonly number[] | undefined;
}

/** The reader of a change log: a replication slot, which receives all published tables, or that of one table. */
export interface Subscriber extends Named {
  readonly kind: "subscriber";
  readonly log: string;
  /** Absent for a slot. The table may have been dropped. */
  readonly table?: number;
  /** The name that `table` has lost, while no other table has it (feed/follows-name). */
  readonly follows?: { readonly schema: string; readonly name: string };
  /** feed/former-tables */
  readonly former?: readonly FormerTable[];
  /** The slot ends with its session. */
  readonly isTemporarySlot?: boolean;
  /** The user whose share the slot counts toward. Slots of earlier releases have none, and they ignore it. */
  readonly creator?: string;
}

/** A table whose changes may still be in a subscriber's log. If it was dropped, it had these privileges then. */
export interface FormerTable {
  readonly oid: number;
  readonly name: string;
  readonly owner: string;
  readonly acl?: Acl | undefined;
}
