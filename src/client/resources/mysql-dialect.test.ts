import { expect, test } from "vitest";
import { type Connection, settingsOf } from "./dialect.ts";
import { MysqlDialect, unsafeSetting } from "./mysql-dialect.ts";

const problemOf = (variables: object): string | undefined =>
  unsafeSetting(new Map(Object.entries({ version: "10.11.19-MariaDB-0+deb12u1", ...variables })));

test.each([
  [{ wsrep_on: "ON" }, "Galera"],
  [{ binlog_storage_engine: "InnoDB" }, "a replica that is promoted"],
  [{ legacy_xa_rollback_at_disconnect: "ON" }, "set it to OFF"],
  [{ read_only: "NO_LOCK" }, "read-only"],
  [{ version: "10.4.34-MariaDB" }, "MariaDB 10.5.2"],
  [{ version: "5.6.51-log" }, "MySQL 5.7.7"],
])("unsafeSetting() rejects %j", (variables, text) => {
  expect(problemOf(variables)).toContain(text);
});

test.each([{}, { wsrep_on: "OFF", read_only: "OFF" }, { version: "8.4.3" }])(
  "unsafeSetting() accepts %j",
  (variables) => {
    expect(problemOf(variables)).toBeUndefined();
  },
);

test("MysqlDialect.identify() names the privilege that MySQL 8 requires for XA RECOVER", async () => {
  const run: Connection["run"] = async (statement) => {
    if (statement === "XA RECOVER") throw Object.assign(new Error("XAER_RMERR"), { errno: 1401 });
    return { command: "", rows: statement?.startsWith("SHOW") === true ? [["version", "8.4.2"]] : [["bank"]] };
  };
  await expect(new MysqlDialect(settingsOf()).identify({ run } as Connection)).rejects.toMatchObject({
    code: "CONFIG_INVALID",
    message: expect.stringContaining("grant XA_RECOVER_ADMIN"),
  });
});

test("MysqlDialect.prune() forbids the table scan by which MySQL 8 would wait for prepared branches", async () => {
  const sent: string[] = [];
  const run: Connection["run"] = async (...statements) => {
    sent.push(...statements);
    return { command: "", rows: [["b"]] };
  };
  const connection = { run, cleanup: [] } as Partial<Connection> as Connection;
  await new MysqlDialect(settingsOf()).prune(connection, { from: "a", to: "c" });
  const hinted = expect.stringContaining("FORCE INDEX (PRIMARY)");
  expect(sent.filter((it) => it.startsWith("DELETE"))).toEqual([hinted, hinted]);
});
