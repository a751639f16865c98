/** SQL errors as a remote client receives them. On a node in memory. */
import { expect, onTestFinished, test } from "vitest";
import { remoteSqlSessions } from "../client/sql/remote-sql.ts";
import { openSql } from "../client/sql/sql.ts";
import { NodeClock } from "../host/node-clock.ts";
import { NodeRandom } from "../host/node-random.ts";
import { PASSWORD, SecuredNode } from "./testing/secured-node.ts";

test("a retry is unsafe after a routine has committed, and the hint of RAISE is kept", async () => {
  const node = await SecuredNode.open({ guestAccess: "data" });
  onTestFinished(() => node.close());
  await node.addUser("root", "admin");
  const sessions = remoteSqlSessions([node.endpoint], { user: "root", password: PASSWORD });
  onTestFinished(() => sessions.end());
  const sql = openSql(sessions, { clock: new NodeClock(), random: new NodeRandom() });
  await sql`create table t (id int)`;
  const failAfter = (end: string) =>
    sql.query(`do $$ begin insert into t values (1); ${end}; raise serialization_failure using hint = 'Own.'; end $$`);
  const hint: unknown = expect.stringMatching(/^Own\. Earlier transactions/);
  await expect(failAfter("commit")).rejects.toMatchObject({ code: "40001", retry: "unsafe", hint });
  await expect(failAfter("rollback")).rejects.toMatchObject({ code: "40001", retry: "safe", hint: "Own." });
});
