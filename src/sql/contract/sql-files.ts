/**
 * What `althing.put_file` and its siblings need from the file system (design/files.md#files-in-sql-transactions). Types
 * only.
 */
import type { Principal } from "../../access/principal.ts";
import type { HostTransaction } from "../../database/joined-transaction.ts";
import type { ClientConnection } from "./activity.ts";

/** Methods fail with AlthingError, or with the SqlError of the transaction. */
export interface SqlFiles {
  authorize(client: FileClient, action: "write" | "delete", path: string, ifMatch?: string): Promise<void>;
  begin(): TransactionFiles;
}

export interface FileClient {
  /** Undefined: the node itself. */
  readonly principal: Principal | undefined;
  /** The current user, if it is another one and not a superuser. It needs the permission too. */
  readonly role: string | undefined;
  readonly connection: ClientConnection;
}

export interface PutOptions {
  readonly contentType?: string;
  readonly metadata?: Readonly<Record<string, string>>;
  readonly ifMatch?: string;
  readonly createNew?: boolean;
}

/** Bytes that are stored, and have no name yet. Immutable. */
export interface PendingFile {
  readonly etag: string;
}

export interface TransactionFiles {
  /** Fails if no file can have this path. */
  check(action: string, path: string): Promise<void>;
  put(path: string, bytes: Uint8Array, options: PutOptions): Promise<PendingFile>;
  extend(file: PendingFile, bytes: Uint8Array): Promise<PendingFile>;
  /** The last step before the commit. A file of undefined is deleted. `origin`: as in `TransactionBlock`. */
  publish(host: HostTransaction, files: ReadonlyMap<string, PendingFile | undefined>, origin?: string): Promise<void>;
  /** Frees the bytes that no file has. Never fails. */
  end(outcome: "committed" | "rolled-back" | "unknown"): Promise<void>;
}

export interface FileChange {
  /** Undefined: the file is deleted. */
  readonly file: PendingFile | undefined;
  /** Further parts are announced. */
  readonly isIncomplete: boolean;
  /** Its `if_match` and `create_new` as text, or "". */
  readonly condition: string;
  /** Fails unless the caller still has the permission for this change. */
  readonly authorize: () => Promise<void>;
}
