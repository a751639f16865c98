// A transfer from an account in PostgreSQL to an account in MariaDB.
import mysql from "mysql2/promise";
import pg from "pg";
import { mysqlResource, postgresResource, type Resource, type TransactionManager } from "althing/two-phase-commit";

export type Banks = {
  readonly checking: Resource<pg.PoolClient>;
  readonly savings: Resource<mysql.PoolConnection>;
};

/** The application's own pools, and a resource on each. */
export function openBanks(postgresUrl: string, mariadbUrl: string) {
  const checking = new pg.Pool({ connectionString: postgresUrl });
  const savings = mysql.createPool(mariadbUrl);
  const resources: Banks = { checking: postgresResource(checking), savings: mysqlResource(savings) };
  return { checking, savings, resources };
}

/** Both updates commit, or neither does. */
export async function transfer(tm: TransactionManager<Banks>, owner: string, amount: number): Promise<void> {
  await tm.run(async (tx) => {
    const savings = await tx.use("savings");
    await savings.execute("update accounts set balance = balance + ? where owner = ?", [amount, owner]);
    const checking = await tx.use("checking");
    await checking.query("update accounts set balance = balance - $1 where owner = $2", [amount, owner]);
  });
}
