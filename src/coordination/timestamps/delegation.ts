/**
 * The directory's records of delegations. A *delegation* lets the oracle's node commit in one tablet at timestamps for
 * which it has not proved that it still leads the oracle (`node/tablets/oracle-delegations.ts`).
 */
import * as c from "../../base/codec.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import type { Directory, DirectoryUpdate } from "../directory.ts";

export interface Delegation {
  readonly tablet: GroupId;
  /** The node that leads both groups, in these terms. */
  readonly node: NodeId;
  readonly incarnation: number;
  readonly oracleTerm: number;
  readonly tabletTerm: number;
}

export interface StoredDelegation extends Delegation {
  readonly version: number;
}

const VERSION = 1;
const stored = c.versioned(
  VERSION,
  c.struct<Delegation>({
    tablet: c.groupId,
    node: c.nodeId,
    incarnation: c.u53,
    oracleTerm: c.varint,
    tabletTerm: c.varint,
  }),
);
const PREFIX = "delegation/";
const nameOf = (tablet: GroupId): string => `${PREFIX}${tablet}`;

export function listDelegations(directory: Pick<Directory, "list">): readonly StoredDelegation[] {
  return directory.list(PREFIX).map(({ version, bytes }) => ({ ...stored.decode(bytes), version }));
}

export function hasDelegation(directory: Pick<Directory, "get">, tablet: GroupId): boolean {
  return directory.get(nameOf(tablet)) !== undefined;
}

/** Rejected if the tablet has a delegation: one that has not ended must not be replaced. */
export function addDelegation(delegation: Delegation): DirectoryUpdate {
  const name = nameOf(delegation.tablet);
  return { expect: [{ name, version: 0 }], changes: [{ name, bytes: stored.encode(delegation) }] };
}

export function removeDelegation({ tablet, version }: StoredDelegation): DirectoryUpdate {
  const name = nameOf(tablet);
  return { expect: [{ name, version }], changes: [{ name, bytes: undefined }] };
}
