/** Every call from the application's thread to the node's thread. Both sides number them in this order. */
import { type BranchCallName, branchCallNames } from "./branch-calls.ts";
import { type EtcdCallName, etcdCallNames } from "./etcd-calls.ts";
import { type FileCallNames, fileCallNames } from "./file-calls.ts";
import { type InodeCallNames, inodeCallNames } from "./inode-calls.ts";
import { type PgCallName, pgCallNames } from "./pg-calls.ts";
import { type SqlCallName, sqlCallNames } from "./sql-calls.ts";
import { type StreamCallName, streamCallNames } from "./stream-calls.ts";
import { type WatchCallName, watchCallNames } from "./watch-calls.ts";

const ownNames = [
  /** Responds with an `OpenedNode` when the node is open. Fails as `openServer` does, and then the thread ends. */
  "open",
  /** Fails with the reason when the node cannot continue. It never succeeds. */
  "failed",
  "status",
  "image",
  /** One call of a transaction, in the format of `database/remote/call-wire.ts`. */
  "transaction",
  /** A method of `KeyspaceAdmin`, as a `KeyspaceCall`. */
  "keyspace",
  /** The subscription of a saga to a table or a bucket. */
  "subscribe",
  "events",
  "close",
] as const;

export type NodeCallName =
  | (typeof ownNames)[number]
  | BranchCallName
  | EtcdCallName
  | FileCallNames
  | InodeCallNames
  | PgCallName
  | SqlCallName
  | StreamCallName
  | WatchCallName;
export const nodeCallNames: readonly NodeCallName[] = [
  ...ownNames,
  ...branchCallNames,
  ...etcdCallNames,
  ...fileCallNames,
  ...inodeCallNames,
  ...pgCallNames,
  ...sqlCallNames,
  ...streamCallNames,
  ...watchCallNames,
];
