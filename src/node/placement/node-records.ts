/**
 * The directory's placement records for the cluster's nodes: their zone, their share of the tablets, and whether they
 * are drained or fenced. A node without a record has the defaults.
 * Source  weights and failure domains of devices: Weil et al. 2006 (CRUSH), section 3.1.
 */
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory, DirectoryUpdate } from "../../coordination/directory.ts";
import type { NodeSpec } from "../../ring/ring-node.ts";

export interface NodeRecord {
  /** Nodes of one zone may fail together: a rack, or a data centre. Empty: all nodes are in one zone. */
  readonly zone: string;
  /** Its share of the tablets, compared with other nodes, in thousandths. 1000 is the usual share. */
  readonly weight: number;
  /** The node is to hold no tablets. */
  readonly drained: boolean;
  /**
   * The node is being removed, and is also drained. No replica may be placed on it (tablet-admin/removal-fenced), so an
   * update that gives a node a replica must expect the node's record to be unchanged.
   */
  readonly fenced: boolean;
  /** A second removal relies on the fence, so the first must not lift it. Earlier releases ignore this flag. */
  readonly isFenceShared?: boolean;
}

export const defaultNodeRecord: NodeRecord = { zone: "", weight: 1_000, drained: false, fenced: false };

const VERSION = 1;
const DRAINED = 1;
const FENCED = 2;
const FENCE_SHARED = 4;
const NODE_PREFIX = "node/";
const nameOf = (node: NodeId): string => `${NODE_PREFIX}${node}`;

export function nodeRecord(directory: Pick<Directory, "get">, node: NodeId): NodeRecord {
  const entry = directory.get(nameOf(node));
  return entry === undefined ? defaultNodeRecord : decode(entry.bytes);
}

/** The precondition of an update that relies on the current record of a node. */
export function expectNodeRecord(directory: Directory, node: NodeId): DirectoryUpdate["expect"][number] {
  const name = nameOf(node);
  return { name, version: directory.get(name)?.version ?? 0 };
}

/** An update that replaces a node's record. It is rejected if the record has changed concurrently. */
export function nodeRecordUpdate(directory: Directory, node: NodeId, record: NodeRecord): DirectoryUpdate {
  const fence = record.fenced ? FENCED | (record.isFenceShared === true ? FENCE_SHARED : 0) : 0;
  const bytes = new ByteWriter(32).u8(VERSION).u8((record.drained ? DRAINED : 0) | fence);
  bytes.varint(record.weight).text(record.zone);
  return { expect: [expectNodeRecord(directory, node)], changes: [{ name: nameOf(node), bytes: bytes.finish() }] };
}

/** The members that may hold tablets: their data directory is known, and they are neither acceptors nor drained. */
export function eligibleNodes(directory: Pick<Directory, "get">, members: readonly Member[]): readonly NodeSpec[] {
  return members.flatMap(({ id, incarnation, acceptor }) => {
    const { zone, weight, drained } = nodeRecord(directory, id);
    if (incarnation === 0 || acceptor === true || drained) return [];
    return [{ id: String(id), zone, weight: weight / 1_000 }];
  });
}

function decode(bytes: Uint8Array): NodeRecord {
  const input = new ByteReader(bytes);
  if (input.u8() !== VERSION) throw new BytesError("a node's record of another version");
  const flags = input.u8();
  const weight = input.varint();
  const record = { drained: (flags & DRAINED) !== 0, fenced: (flags & FENCED) !== 0, weight, zone: input.text() };
  return (flags & FENCE_SHARED) === 0 ? record : { ...record, isFenceShared: true };
}
