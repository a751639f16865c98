/** Reads ids from bytes. The constructors of `ids.ts` assert, but bytes that are no id are a `BytesError`. */
import { type ByteReader, BytesError } from "./bytes.ts";
import { type GroupId, groupId, type NodeId, nodeId } from "./ids.ts";

function readId(input: ByteReader, what: string): number {
  const id = input.varint();
  if (id === 0) throw new BytesError(`a ${what} without an id`);
  return id;
}

export const readGroupId = (input: ByteReader): GroupId => groupId(readId(input, "group"));
export const readNodeId = (input: ByteReader): NodeId => nodeId(readId(input, "node"));
