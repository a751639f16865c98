// A transfer between PostgreSQL and MariaDB whose coordinator is killed between the two phases. Another manager
// finishes it. The example starts both servers (see CONTRIBUTING.md, "System packages") and removes them afterwards.
//
//   npx node examples/transfer/main.ts
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type { RowDataPacket } from "mysql2";
import { start } from "althing";
import { connect } from "althing/client";
import { PostgresServer } from "../../src/host/postgres/testing/postgres-server.ts";
import { startMariadb } from "../../src/saga/participant/testing/mariadb-server.ts";
import { openTransactionManager } from "althing/two-phase-commit";
import { until } from "../../test/e2e/lib/until.ts";
import { openBanks, transfer } from "./transfer.ts";

/** Transfers 30, and dies when the decision is durable and no database has committed yet. */
async function coordinate(cluster: string, postgresUrl: string, mariadbUrl: string): Promise<void> {
  const { resources } = openBanks(postgresUrl, mariadbUrl);
  for (const resource of Object.values(resources)) resource.commit = () => void process.kill(process.pid, "SIGKILL");
  const log = await until("the node", 60_000, () => connect(cluster).catch(() => undefined));
  await transfer(await openTransactionManager({ resources, log }), "Zoë", 30);
}

async function main(): Promise<void> {
  const [node, mariadb, postgres] = await Promise.all([
    start({ memory: true }), // the decision log; in production, a cluster
    startMariadb("bank"),
    PostgresServer.start({ settings: { max_prepared_transactions: 10 } }),
  ]);
  const { checking, savings, resources } = openBanks(postgres.url, mariadb.url);
  const table = "create table accounts (owner varchar(20) primary key, balance int not null check (balance >= 0))";
  await checking.query(`${table}; insert into accounts values ('Zoë', 100)`);
  await savings.query(`${table} character set utf8mb4`);
  await savings.query("insert into accounts values ('Zoë', 0)");

  const report = async (when: string): Promise<void> => {
    const { rows } = await checking.query<{ balance: number }>("select balance from accounts");
    const [[saved]] = await savings.query<({ balance: number } & RowDataPacket)[]>("select balance from accounts");
    const inPostgres = (await checking.query("select from pg_prepared_xacts")).rows.length;
    const [inMariadb] = await savings.query<RowDataPacket[]>("xa recover");
    const prepared = inPostgres + inMariadb.length;
    console.log(`${when}: PostgreSQL ${rows[0]?.balance}, MariaDB ${saved?.balance}, ${prepared} branches prepared`);
  };
  await report("at the start");

  const coordinator = fork(import.meta.filename, [node.address, postgres.url, mariadb.url]);
  await once(coordinator, "exit");
  await report(`the coordinator has died of ${coordinator.signalCode}`);

  const tm = await openTransactionManager({ resources, log: node });
  while ((await tm.inDoubt()).length > 0) await sleep(100);
  await report("another manager has finished the transfer");

  await transfer(tm, "Zoë", 500).catch((error: unknown) => console.log(`a transfer of 500 fails: ${String(error)}`));
  await report("at the end");

  await tm.close();
  await Promise.all([checking.end(), savings.end(), node.close()]);
  await postgres.close();
  mariadb.stop();
}

const [cluster, postgresUrl = "", mariadbUrl = ""] = process.argv.slice(2);
await (cluster === undefined ? main() : coordinate(cluster, postgresUrl, mariadbUrl));
