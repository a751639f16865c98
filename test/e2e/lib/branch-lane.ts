/**
 * A lane of `mixed-load.ts` that creates, uses and deletes branches. What must hold: a branch has everything that was
 * acknowledged before it was created, in whole transactions, and neither side sees the other's later writes.
 */
import { hasCode } from "../../../src/base/errors.ts";
import type { Client } from "../../../src/client.ts";
import { check, type Lane, WAIT } from "./lane.ts";

const PREFIX = "short-";
const FILE = "marks/latest";
const REPEATS = 2_000;

export async function branchLane(main: Client): Promise<Lane> {
  await main.sql.exec("create table marks (n int, side text)");
  await main.files.createBucket("marks");
  const mark = ({ sql, files }: Client, n: number, side: string): Promise<void> =>
    sql.transaction(async (tx) => {
      await tx`delete from marks where n < ${n}`;
      await tx`insert into marks values (${n}, ${side})`;
      await files.write(FILE, `${n} ${side};`.repeat(REPEATS), { tx });
    }, WAIT);
  const expect = async ({ sql, files }: Client, n: number, sides: readonly string[]): Promise<void> => {
    const rows = await sql.query<{ side: string }>("select side from marks where n = $1 order by side", [n], WAIT);
    const found = rows.map(({ side }) => side).join();
    check(found === sides.join(), `round ${n} has the marks ${found} instead of ${sides.join()}`);
    const text = await files.text(FILE, WAIT);
    check(text === `${n} ${sides.at(-1)};`.repeat(REPEATS), `round ${n} has the file ${text.slice(0, 20)}`);
  };
  /** Also those whose creation or deletion had an unknown outcome. */
  const deleteAll = async (): Promise<void> => {
    for (const { name } of await main.branches.list(WAIT)) {
      try {
        if (!name.startsWith(PREFIX)) continue;
        await using branch = await main.branches.open(name, WAIT);
        await branch.delete(WAIT);
      } catch (error) {
        if (!hasCode(error, "NOT_FOUND")) throw error;
      }
    }
  };
  const step = async (n: number): Promise<void> => {
    await deleteAll();
    await mark(main, n, "before");
    await using branch = await main.branches.create(`${PREFIX}${n}`, WAIT);
    await mark(main, n, "main");
    await expect(branch, n, ["before"]);
    const [row] = await branch.sql.query<{ sum: number }>("select sum(balance)::int as sum from accounts", [], WAIT);
    check(row?.sum === 0, `the accounts of branch ${n} have ${JSON.stringify(row)}`);
    await mark(branch, n, "branch");
    await expect(branch, n, ["before", "branch"]);
    await expect(main, n, ["before", "main"]);
  };
  return { name: "branches", pauseMs: 3_000, step, verify: deleteAll };
}
