/** Runs one statement in DuckDB with two threads: `node duckdb-query.ts SQL`. */
import { DuckDBInstance } from "@duckdb/node-api";

const instance = await DuckDBInstance.create(":memory:", { threads: "2" });
const connection = await instance.connect();
await connection.run(process.argv[2] ?? "");
