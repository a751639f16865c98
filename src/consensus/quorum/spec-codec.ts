/**
 * Quorum specifications (Howard, Malkhi & Spiegelman 2016, section 3) as bytes. This module does not check whether one
 * is safe, because that depends on the voters.
 */
import { type ByteReader, BytesError, type ByteWriter } from "../../base/bytes.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import type { QuorumSpec } from "./quorum-spec.ts";

const SpecTag = { majority: 0, sizes: 1, weighted: 2, grid: 3, zones: 4 } as const;

/** Writes integers only; `hasOnlyIntegers` checks that a specification has no other numbers. */
export function encodeQuorums(out: ByteWriter, spec: QuorumSpec): ByteWriter {
  out.u8(SpecTag[spec.type]);
  switch (spec.type) {
    case "majority":
      return out;
    case "sizes":
      return out.varint(spec.phase1).varint(spec.phase2);
    case "weighted":
      out.varint(spec.phase1).varint(spec.phase2).varint(spec.weights.length);
      for (const { id, weight } of spec.weights) out.varint(id).varint(weight);
      return out;
    case "grid":
      return encodeLists(out, spec.rows);
    case "zones":
      return encodeLists(out.varint(spec.zonesLost), spec.zones);
  }
}

/** Throws `BytesError` unless the bytes are as `encodeQuorums` writes them. */
export function decodeQuorums(input: ByteReader): QuorumSpec {
  const tag = input.u8();
  switch (tag) {
    case SpecTag.majority:
      return { type: "majority" };
    case SpecTag.sizes:
      return { type: "sizes", phase1: input.varint(), phase2: input.varint() };
    case SpecTag.weighted: {
      const [phase1, phase2] = [input.varint(), input.varint()];
      const weights: { id: NodeId; weight: number }[] = [];
      for (let left = input.varint(); left > 0; left--) weights.push({ id: decodeId(input), weight: input.varint() });
      return { type: "weighted", weights, phase1, phase2 };
    }
    case SpecTag.grid:
      return { type: "grid", rows: decodeLists(input) };
    case SpecTag.zones:
      return { type: "zones", zonesLost: input.varint(), zones: decodeLists(input) };
    default:
      throw new BytesError(`unknown kind of quorums ${tag}`);
  }
}

/** True if the specification has only integers, as the encoding requires. */
export function hasOnlyIntegers(spec: QuorumSpec): boolean {
  switch (spec.type) {
    case "majority":
    case "grid":
      return true;
    case "sizes":
      return [spec.phase1, spec.phase2].every(isCount);
    case "weighted":
      return [spec.phase1, spec.phase2, ...spec.weights.map(({ weight }) => weight)].every(isCount);
    case "zones":
      return isCount(spec.zonesLost);
  }
}

const isCount = (value: number): boolean => Number.isSafeInteger(value) && value >= 0;

function encodeLists(out: ByteWriter, lists: readonly (readonly NodeId[])[]): ByteWriter {
  out.varint(lists.length);
  for (const list of lists) {
    out.varint(list.length);
    for (const id of list) out.varint(id);
  }
  return out;
}

function decodeLists(input: ByteReader): readonly (readonly NodeId[])[] {
  const lists: NodeId[][] = [];
  for (let left = input.varint(); left > 0; left--) {
    const list: NodeId[] = [];
    for (let more = input.varint(); more > 0; more--) list.push(decodeId(input));
    lists.push(list);
  }
  return lists;
}

function decodeId(input: ByteReader): NodeId {
  const id = input.varint();
  if (id < 1) throw new BytesError("node ids begin with 1");
  return nodeId(id);
}
