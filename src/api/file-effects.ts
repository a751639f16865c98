/** Which file calls a client may repeat. This is apart from `files.ts`, so that the file client loads no schemas. */
import type { FileCallName } from "../fs/files/file-service.ts";

/**
 * `once`: a retry could fail, or undo a change that another client made in between (http-files/idempotent-retries).
 * `setting`: `read` if the request only names a bucket or a path, and otherwise `once`.
 */
export const callKinds: Readonly<Record<FileCallName, "read" | "idempotent" | "once" | "setting">> = {
  buckets: "read",
  "create-bucket": "once",
  "remove-bucket": "once",
  stat: "read",
  list: "read",
  copy: "once",
  rename: "once",
  remove: "once", // unless it has a token,
  usage: "read",
  quota: "setting",
  quotas: "read",
  snapshots: "read",
  "make-snapshot": "once",
  "remove-snapshot": "once",
  erasure: "setting",
  "trash-days": "setting",
  cors: "setting",
  presign: "read",
  "object-lock": "setting",
  trash: "read",
  restore: "once",
  "empty-trash": "once",
  locate: "read",
  health: "read",
  uploads: "read",
  "start-upload": "idempotent",
  parts: "read",
  "complete-upload": "idempotent",
  "abort-upload": "idempotent",
};
