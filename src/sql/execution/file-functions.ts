/**
 * `althing.put_file`, `althing.put_file_part` and `althing.delete_file`: files that change if and only if the
 * transaction commits.
 * Leaves  bytes and names to `SqlFiles`.
 * Source  design/files.md#files-in-sql-transactions.
 *
 * sql-files/with-commit. The changes are part of the `BlockState`, so ROLLBACK TO and a retry of the statement discard
 *     them. Their rows are written, and locked, only during the commit.
 * sql-files/complete. A transaction does not commit while one of its files lacks a part that was announced.
 * sql-files/permitted-at-commit. The commit checks the permission for each change again, so an open transaction cannot
 *     change files after a revocation.
 */
import { utf8 } from "../../base/bytes.ts";
import { type ErrorCode, isCoreError } from "../../base/errors.ts";
import type { HostTransaction } from "../../database/joined-transaction.ts";
import type { Row } from "../../txn/transaction-service.ts";
import type { FileChange, PutOptions, SqlFiles, TransactionFiles } from "../contract/sql-files.ts";
import type { SessionFunction } from "../query/query-plan.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";
import { storageError } from "../storage/storage-errors.ts";
import { type Arguments, althingFunction } from "./althing-function.ts";
import { sagaClientOf } from "./saga-writes.ts";
import type { SessionContext } from "./session-context.ts";
import { restricted } from "./session-roles.ts";
import { checkSideEffects } from "./side-effects.ts";
import { checkWritable } from "./statement-permissions.ts";

/** The commit writes their rows in one step. */
const FILES_MAX = 1_000;
/** As in S3. */
const METADATA_BYTES_MAX = 2_048;
/** The approximate memory of a call, with the copy of the changes that a savepoint may keep. */
const CALL_BYTES = 1_000;
const CHANGE_BYTES = 40;

const filesByTransaction = new WeakMap<SqlTransaction, TransactionFiles>();

const states: Readonly<Partial<Record<ErrorCode, string>>> = {
  REQUEST_INVALID: "22023",
  ACCESS_DENIED: "42501",
  UNAUTHENTICATED: "42501",
  NOT_FOUND: "58P01",
  CHECK_FAILED: "23514",
  CONFLICT: "40001",
  SESSION_EXPIRED: "40001",
  TXN_RETRY: "40001",
  // The layers below have made their own transactions. This one has not begun to commit.
  OUTCOME_UNKNOWN: "40001",
};

function throwAsSqlError(error: unknown): never {
  if (!isCoreError(error)) throw error;
  const state = states[error.code];
  throw state === undefined ? storageError(error) : new SqlError(state, error.message);
}

type Work = (
  files: TransactionFiles,
  path: string,
  args: Arguments,
  old: FileChange | undefined,
) => Promise<Omit<FileChange, "authorize" | "condition">>;

const fileFunction = (signature: string, action: "write" | "delete", work: Work): SessionFunction =>
  althingFunction(signature, async ({ owner, block }, args) => {
    const name = `althing.${signature.slice(0, signature.indexOf("("))}()`;
    const path = args["path"] as string; // by the signature
    checkWritable(owner, block, name);
    if (owner.roles.isRestricted) throw restricted(`call ${name}`);
    checkSideEffects(owner, name);
    const service = await owner.services.files?.();
    if (service === undefined) throw notSupported(`${name} on a server without files`);
    const client = { ...sagaClientOf(owner), connection: owner.activity.client };
    const ifMatch = args["if_match"];
    const authorize = authorization(service, client, action, path, typeof ifMatch === "string" ? ifMatch : undefined);
    await authorize();
    const { transaction } = block;
    let files = filesByTransaction.get(transaction);
    if (files === undefined) {
      const begun = (files = service.begin());
      filesByTransaction.set(transaction, begun);
      transaction.whenEnded((outcome) => begun.end(outcome));
    }
    const { size = 0 } = block.state.files ?? {};
    const old = block.state.files?.get(path);
    if (old === undefined && size >= FILES_MAX)
      throw new SqlError("54000", `a transaction can change at most ${FILES_MAX} files`);
    transaction.hold(CALL_BYTES + (block.hasSavepoints ? size * CHANGE_BYTES : 0));
    // A part continues the file, whose `if_match` needs a further permission.
    const first = signature.startsWith("put_file_part(") ? old : undefined;
    const condition = first?.condition ?? conditionOf(args);
    // Only the last change is published, so only its condition would be checked.
    if (old !== undefined && old.condition !== "" && old.condition !== condition) {
      throw new SqlError("55000", `the transaction has already written "${path}" with ${old.condition}`, {
        hint: "Write it again with the same condition, or roll back to a savepoint before that write.",
      });
    }
    const change = {
      ...(await work(files, path, args, old).catch(throwAsSqlError)),
      authorize: first?.authorize ?? authorize,
      condition,
    };
    block.state = { ...block.state, files: new Map(block.state.files).set(path, change) }; // sql-files/with-commit
    return change.file?.etag ?? "";
  });

const conditionOf = ({ if_match: ifMatch, create_new: createNew }: Arguments): string =>
  [...(typeof ifMatch === "string" ? [`if_match ${ifMatch}`] : []), ...(createNew === true ? ["create_new"] : [])].join(
    " and ",
  );

/** A function of its own, so that the closure does not retain the bytes of the call. */
function authorization(service: SqlFiles, ...request: Parameters<SqlFiles["authorize"]>): () => Promise<void> {
  return () => service.authorize(...request).catch(throwAsSqlError);
}

function optionsOf({ content_type: type, metadata, if_match: ifMatch, create_new: createNew }: Arguments): PutOptions {
  if (typeof type === "string" && !/^[\t -~]{0,1024}$/.test(type))
    throw new SqlError("22023", "content_type must be printable ASCII of at most 1024 characters");
  return {
    ...(typeof type === "string" && { contentType: type }),
    ...(typeof metadata === "string" && { metadata: metadataOf(metadata) }),
    ...(typeof ifMatch === "string" && { ifMatch }),
    ...(createNew === true && { createNew }),
  };
}

/** S3 returns the entries as headers. */
function metadataOf(json: string): Readonly<Record<string, string>> {
  const parsed: unknown = json.length > 8 * METADATA_BYTES_MAX ? undefined : JSON.parse(json);
  const entries =
    typeof parsed === "object" && parsed !== null && !Array.isArray(parsed) ? Object.entries(parsed) : undefined;
  const isValid = ([name, value]: readonly [string, unknown]): boolean =>
    /^[a-z0-9!#$%&'*+.^_`|~-]+$/.test(name) && typeof value === "string" && !/\p{Cc}/u.test(value);
  if (entries?.every(isValid) === true && utf8(entries.flat().join("")).length <= METADATA_BYTES_MAX)
    return Object.fromEntries(entries);
  throw new SqlError("22023", `metadata must be an object of strings with at most ${METADATA_BYTES_MAX} bytes`, {
    hint: "Its names must be header names in lower case, and its values must have no control characters.",
  });
}

const PUT_OPTIONS = "content_type? text, metadata? jsonb, if_match? text, create_new? bool, more? bool";

export const fileFunctions: readonly SessionFunction[] = [
  fileFunction(`put_file(path text, data bytea, ${PUT_OPTIONS}) text`, "write", async (files, path, args) => ({
    file: await files.put(path, args["data"] as Uint8Array, optionsOf(args)), // by the signature
    isIncomplete: args["more"] === true,
  })),
  fileFunction("put_file_part(path text, data bytea, more? bool) text", "write", async (files, path, args, old) => {
    if (old?.file === undefined || !old.isIncomplete) {
      throw new SqlError("55000", `the transaction has no incomplete file "${path}"`, {
        hint: "Begin it with althing.put_file(path, data, more => true).",
      });
    }
    const file = await files.extend(old.file, args["data"] as Uint8Array); // by the signature
    return { file, isIncomplete: args["more"] === true };
  }),
  fileFunction("delete_file(path text) void", "delete", async (files, path) => {
    await files.check("remove", path);
    return { file: undefined, isIncomplete: false };
  }),
];

/** sql-files/with-commit. The caller commits next, or rolls back. */
export async function publishFiles({ services }: SessionContext, block: TransactionBlock): Promise<void> {
  const { transaction, state, origin } = block;
  const changes = [...(state.files ?? [])];
  const [incomplete] = changes.find(([, { isIncomplete }]) => isIncomplete) ?? [];
  if (incomplete !== undefined) {
    // sql-files/complete
    throw new SqlError("55000", `the file "${incomplete}" is incomplete; the transaction has changed nothing`, {
      hint: "Send its last part with althing.put_file_part(path, data), in the same transaction.",
    });
  }
  for (const [, { authorize }] of changes) await authorize(); // sql-files/permitted-at-commit
  const host: HostTransaction = {
    limits: services.transactions.limits,
    snapshot: () => {
      const statement = transaction.statement(true);
      return {
        get: async (keys) => await statement.get(keys),
        scan: async ({ range, reverse: isReversed, limit }) => {
          const rows: Row[] = [];
          for await (const page of statement.scan(range, { isReversed, limit })) rows.push(...page);
          return rows.slice(0, limit);
        },
      };
    },
    lock: (keys, strength) => transaction.statement(true).getLocked(keys, strength),
    write: async (writes) => {
      const statement = transaction.statement(true);
      for (const { key, value } of writes) {
        if (value === undefined) statement.remove(key);
        else statement.update(key, value);
      }
      await statement.finish();
    },
  };
  const files = new Map(changes.map(([path, { file }]) => [path, file]));
  await filesByTransaction.get(transaction)?.publish(host, files, origin).catch(throwAsSqlError);
  // The tags or the ACL of a file may decide, and could change until its row was locked.
  for (const [, { authorize }] of changes) await authorize();
}
