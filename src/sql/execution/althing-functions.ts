/** The functions of the schema `althing`. A feature adds its own here. */
import type { SessionFunction } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { althingFunction } from "./althing-function.ts";
import { fileFunctions } from "./file-functions.ts";
import { sagaFunctions } from "./saga-functions.ts";

/**
 * For the option `tx` of files and sagas, whose statements run on a connection that the application has chosen.
 * Otherwise their change would survive its rollback, or be made in another branch than that of the called object.
 */
const checkTransaction = althingFunction("check_transaction(branch text) bool", ({ owner, block }, { branch }) => {
  const subject = "the connection that was passed as tx";
  if (!block.isExplicit) {
    throw new SqlError("25P01", `${subject} is not in a transaction; nothing was changed`, {
      hint: "Pass the transaction, not its pool or database.",
    });
  }
  const own = owner.services.branch ?? "main";
  if (branch === own) return true;
  throw new SqlError("22023", `${subject} belongs to the branch ${own}, not ${branch as string}; nothing was changed`, {
    hint: "Take the transaction from the same branch as the files or the saga engine.",
  });
});

export const althingFunctions: readonly SessionFunction[] = [...sagaFunctions, ...fileFunctions, checkTransaction];
