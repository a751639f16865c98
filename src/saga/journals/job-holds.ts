/**
 * saga-job/held. A job stays until its run has recorded the outcome of its step. Before the job exists, the shared row
 *     `job/<id>` names that step, and the deletion of old jobs looks for the row in every namespace.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import { awaitedSteps } from "../run/awaited-steps.ts";
import { type JobHold, jobHoldRow } from "../run/job-step.ts";
import { isId, isString, objectOf, parseStored } from "../stored-data.ts";
import { DatabaseJournal } from "./database-journal.ts";
import { namespacesIn } from "./journal-rows.ts";

const isHold = objectOf({ run: isId, instance: isString, path: isString });

/** Deletes the holds that have ended. A job whose run cannot be read is held. */
export async function isJobHeld(db: Database, job: string): Promise<boolean> {
  const row = jobHoldRow(job);
  try {
    for await (const namespace of namespacesIn(db)) {
      const journal = new DatabaseJournal(db, undefined, namespace);
      const text = await journal.share((rows) => rows.get(row));
      if (text === undefined) continue;
      const hold = parseStored<JobHold>(text, isHold);
      if (hold !== undefined && (await awaitedSteps(journal, hold.run))(hold.instance, hold.path)) return true;
      await journal.share((rows) => Promise.resolve(rows.delete(row)));
    }
    return false;
  } catch (error) {
    if (error instanceof AlthingError) return true;
    throw error;
  }
}
