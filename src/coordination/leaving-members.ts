/**
 * The directory entries `leaving/ID`. One is written before its member is removed, and stays forever. The removal may
 * still fail, so the entry alone means nothing: see `node/removal-recorder.ts`.
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { type NodeId, nodeId } from "../base/ids.ts";
import type { Directory, DirectoryUpdate } from "./directory.ts";

const PREFIX = "leaving/";

export interface LeavingMember {
  readonly id: NodeId;
  /** An index of the meta group's log at which it was a member. */
  readonly listedAt: number;
}

export function markLeaving({ id, listedAt }: LeavingMember): DirectoryUpdate {
  return { expect: [], changes: [{ name: `${PREFIX}${id}`, bytes: new ByteWriter(8).u53(listedAt).finish() }] };
}

export function leavingMembers(directory: Pick<Directory, "list">): readonly LeavingMember[] {
  return directory.list(PREFIX).map(({ name, bytes }) => ({
    id: nodeId(Number(name.slice(PREFIX.length))),
    listedAt: new ByteReader(bytes).u53(),
  }));
}
