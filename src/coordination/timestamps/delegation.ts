/**
 * The directory's records of delegations. A *delegation* lets the oracle's node commit in one tablet at timestamps for
 * which it has not proved that it still leads the oracle (`node/tablets/oracle-delegations.ts`).
 */
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import { readGroupId, readNodeId } from "../../base/wire-ids.ts";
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
const PREFIX = "delegation/";
const nameOf = (tablet: GroupId): string => `${PREFIX}${tablet}`;

export function listDelegations(directory: Pick<Directory, "list">): readonly StoredDelegation[] {
  return directory.list(PREFIX).map(({ version, bytes }) => {
    const input = new ByteReader(bytes);
    if (input.u8() !== VERSION) throw new BytesError("a delegation of another version");
    const [tablet, node, incarnation] = [readGroupId(input), readNodeId(input), input.u53()];
    return { tablet, node, incarnation, oracleTerm: input.varint(), tabletTerm: input.varint(), version };
  });
}

export function hasDelegation(directory: Pick<Directory, "get">, tablet: GroupId): boolean {
  return directory.get(nameOf(tablet)) !== undefined;
}

/** Rejected if the tablet has a delegation: one that has not ended must not be replaced. */
export function addDelegation({ tablet, node, incarnation, oracleTerm, tabletTerm }: Delegation): DirectoryUpdate {
  const out = new ByteWriter(32).u8(VERSION).varint(tablet).varint(node).u53(incarnation);
  const name = nameOf(tablet);
  return {
    expect: [{ name, version: 0 }],
    changes: [{ name, bytes: out.varint(oracleTerm).varint(tabletTerm).finish() }],
  };
}

export function removeDelegation({ tablet, version }: StoredDelegation): DirectoryUpdate {
  const name = nameOf(tablet);
  return { expect: [{ name, version }], changes: [{ name, bytes: undefined }] };
}
