/** How a program asks the test to kill a node. See `test/e2e/sql/applications.test.ts`. */
import { once } from "node:events";

export const url = process.env.DATABASE_URL;

/** Resolves when the cluster has a leader again. On PostgreSQL nothing happens. */
export async function killNode() {
  process.send("kill");
  await once(process, "message");
}
