/** Parameters and literals that nothing gives a type, compared with PostgreSQL 17. */
import { expect, test } from "vitest";
import { postgresBinDirectory } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { bind, execute, parse, sync } from "./testing/raw-client.ts";
import { ServerPair } from "./testing/server-pair.ts";

const calls = [
  "concat(?)",
  "concat(VARIADIC ARRAY[?])",
  "concat_ws(?, 1, 2)",
  "concat_ws('é', ?)",
  "format(?)",
  "format('%s', ?)",
  "json_build_object('é', ?)",
  "jsonb_build_array(?)",
  "num_nulls(?)",
  "pg_typeof(?)",
  "(SELECT count(?))",
  "(SELECT count(?) OVER ())",
  "(SELECT json_object_agg('é', ?))",
];

whenInstalled(postgresBinDirectory !== undefined, "untyped values (PostgreSQL 17)", () => {
  test("an argument of any type gives a parameter no type", async () => {
    await using pair = await ServerPair.open();
    await pair.prepare("CREATE TABLE t (id int, v text); INSERT INTO t VALUES (7, 'é')");
    for (const call of calls) {
      const [plain, cast] = [call.replace("?", () => "$1"), call.replace("?", () => "$1::text")];
      const texts = [
        `SELECT ${plain}`,
        `SELECT ${cast}`,
        `SELECT $1::int, ${plain}`,
        `UPDATE t SET v = ${plain} WHERE id = $1 RETURNING v`,
      ];
      for (const text of texts) {
        const { althing, postgres } = await pair.send(parse(text), bind(["7"]), execute(), sync);
        expect.soft(althing, text).toBe(postgres);
      }
    }
  });

  test("the binary format of a row has the type unknown for a literal", async () => {
    await using pair = await ServerPair.open();
    for (const row of ["row('é')", "row(NULL, '')", "(1, 'é', 'é'::text)", "row(row('é'), 2)", "ARRAY[row('é')]"]) {
      for (const format of [0, 1]) {
        const messages = [parse(`SELECT ${row}`), bind([], { results: [format] }), execute(), sync];
        const { althing, postgres } = await pair.send(...messages);
        expect.soft(althing, row).toBe(postgres);
      }
    }
  });
});
