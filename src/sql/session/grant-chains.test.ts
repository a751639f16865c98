/** Random grants and revocations along chains of any depth, against a model that computes reachability from scratch. */
// @slow
import { beforeAll, expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { loadParser } from "../syntax/parse-statement.ts";
import { MemoryServer } from "./testing/memory-server.ts";

beforeAll(loadParser);

const roles = ["r0", "r1", "r2", "r3", "r4", "r5", "r6"];
const seeds = [1, 2, 3, 4, 5, 6];

async function sessionWith(script: string) {
  const session = await new MemoryServer().connect();
  const run = async (text: string) => (await session.run(text)).find((line) => /^\d\w{4} /.test(line))?.slice(0, 5);
  expect(await run(`${roles.map((role) => `create role ${role};`).join("")} ${script}`)).toBeUndefined();
  const those = async (test: (role: string) => string) => {
    const cases = roles.map((role) => `case when ${test(role)} then '${role}' end`);
    return /<(.*)>/.exec((await session.run(`select '<' || concat_ws(',', ${cases.join()}) || '>'`)).join())?.[1];
  };
  return { run, those };
}

/** A role and a later one, mostly the next, so that chains are long and have no cycles. */
function pairOf(random: Prng): [string, string] {
  const from = random.below(roles.length - 1);
  const to = Math.min(roles.length - 1, from + 1 + (random.below(4) === 0 ? random.below(3) : 0));
  return [`r${from}`, `r${to}`];
}

test.each(seeds)("a privilege lasts as long as a chain of grant options leads to the owner [%i]", async (seed) => {
  const random = new Prng(seed);
  const { run, those } = await sessionWith("create table t (n int); alter table t owner to r0");
  let grants = roles.slice(1).map((to, i) => ({ from: `r${i}`, to, hasOption: true }));
  for (const { from, to } of grants) await run(`set role ${from}; grant select on t to ${to} with grant option`);
  const mayGrant = (all: typeof grants, role: string): boolean =>
    role === "r0" || all.some(({ from, to, hasOption }) => to === role && hasOption && mayGrant(all, from));

  for (let step = 0; step < 80; step++) {
    const [from, to] = pairOf(random);
    if (!mayGrant(grants, from)) continue;
    const old = grants.find((one) => one.from === from && one.to === to);
    const others = grants.filter((one) => one !== old);
    const isOfOption = random.below(4) > 0;
    if (random.below(5) > 0) {
      const option = isOfOption ? "with grant option" : "";
      expect(await run(`set role ${from}; grant select on t to ${to} ${option}`)).toBeUndefined();
      grants = [...others, { from, to, hasOption: isOfOption || old?.hasOption === true }];
    } else {
      const isCascade = random.below(3) > 0;
      const revoke = `revoke ${isOfOption ? "grant option for" : ""} select on t from ${to} ${isCascade ? "cascade" : ""}`;
      const direct = old !== undefined && isOfOption ? [...others, { from, to, hasOption: false }] : others;
      const left = direct.filter((one) => mayGrant(direct, one.from));
      const isRejected = !isCascade && left.length < direct.length;
      expect(await run(`set role ${from}; ${revoke}`), revoke).toBe(isRejected ? "2BP01" : undefined);
      if (!isRejected) grants = left;
    }
    expect(await those((role) => `has_table_privilege('${role}', 't', 'select')`)).toBe(
      roles.filter((role) => role === "r0" || grants.some((one) => one.to === role)).join(),
    );
    expect(await those((role) => `has_table_privilege('${role}', 't', 'select with grant option')`)).toBe(
      roles.filter((role) => mayGrant(grants, role)).join(),
    );
  }
});

test.each(seeds)(
  "memberships reach through any number of roles, and privileges stop at NOINHERIT [%i]",
  async (seed) => {
    const random = new Prng(seed);
    const { run, those } = await sessionWith("create table t (n int); grant select on t to r0");
    const [edges, noInherit] = [new Set<string>(), new Set<string>()];
    const reaches = (role: string, stops: ReadonlySet<string>): boolean =>
      role === "r0" || (!stops.has(role) && roles.some((up) => edges.has(`${up} ${role}`) && reaches(up, stops)));

    for (let step = 0; step < 60; step++) {
      const [group, member] = pairOf(random);
      const kind = random.below(10);
      if (kind < 7) edges.add(`${group} ${member}`);
      else if (kind === 7) edges.delete(`${group} ${member}`);
      else if (!noInherit.delete(member)) noInherit.add(member);
      const alter = `alter role ${member} ${noInherit.has(member) ? "noinherit" : "inherit"}`;
      const text = kind < 7 ? `grant ${group} to ${member}` : kind === 7 ? `revoke ${group} from ${member}` : alter;
      expect(await run(text), text).toBeUndefined();
      expect(await those((role) => `pg_has_role('${role}', 'r0', 'member')`)).toBe(
        roles.filter((role) => reaches(role, new Set())).join(),
      );
      expect(await those((role) => `has_table_privilege('${role}', 't', 'select')`)).toBe(
        roles.filter((role) => reaches(role, noInherit)).join(),
      );
    }
  },
);
