import { expect, test } from "vitest";
import { unsafeSetting } from "./mysql-dialect.ts";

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
