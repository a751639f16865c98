/** Loads the tables of `data.ts` into a server. */
import { type Address, connectTo, copyIn } from "../sql-system.ts";
import { copyText, tpchTables } from "./data.ts";

/** Replaces the tables, each in one transaction, and analyzes them. The data is generated once for all servers. */
export async function loadTpch(servers: readonly Address[], scale: number): Promise<void> {
  for (const table of tpchTables(scale)) {
    const { name, columns } = table;
    const chunks = [...copyText(table)];
    for (const server of servers) {
      await using client = await connectTo(server);
      await client.query(`DROP TABLE IF EXISTS ${name}`);
      await copyIn(server, [`CREATE TABLE ${name} (${columns})`, `COPY ${name} FROM STDIN`], chunks);
      await client.query(`ANALYZE ${name}`);
    }
  }
}
