/**
 * Every function, operator, aggregate and cast of the catalog, with generated arguments, against PostgreSQL 17: once
 * with literals and once with stored values. The result or the SQLSTATE must be the same.
 *
 * `ALTHING_LONG=1` runs more seeds and more calls. `SQL_SEED=17` runs one seed.
 */
import { beforeAll, describe, expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { hashBytes } from "../../base/hash-text.ts";
import { Prng } from "../../base/prng.ts";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { Oracle } from "../values/testing/oracle.ts";
import { compareCalls, TEST_TYPES } from "./testing/compare-calls.ts";
import { isKnownDifference } from "./testing/known-differences.ts";
import { callSources } from "./testing/random-calls.ts";

const isLong = process.env["ALTHING_LONG"] === "1";
const only = process.env["SQL_SEED"];
const seeds = only === undefined ? Array.from({ length: isLong ? 6 : 1 }, (_, i) => i) : [Number(only)];
const [plainCount, richCount] = isLong ? [6, 60] : [2, 16];

/** One for each seed, in turn. */
const profiles: readonly Readonly<Record<string, string>>[] = [
  { timezone: "UTC" },
  {
    timezone: "Europe/Berlin",
    datestyle: "SQL, DMY",
    intervalstyle: "sql_standard",
    extra_float_digits: "0",
    bytea_output: "escape",
  },
  { timezone: "America/New_York", datestyle: "Postgres, YMD", intervalstyle: "iso_8601" },
];

whenInstalled(postgresBinDirectory !== undefined, "random calls (PostgreSQL 17)", () => {
  describe("random calls", () => {
    let url: string;
    beforeAll(async () => {
      const admin = await Oracle.open();
      await admin.query("create database calls template template0 lc_ctype 'C.UTF-8'");
      await admin.close();
      url = (await sharedPostgres()).url.replace(/postgres$/, "calls");
      const owner = await Oracle.open({}, url);
      await owner.query(TEST_TYPES);
      await owner.close();
    });

    it.each(seeds)("return PostgreSQL's results and errors, seed %i", async (seed) => {
      const settings = profiles[seed % profiles.length] ?? {};
      const calls = callSources
        // A time without an offset gets that of the current date, and the two servers have different clocks.
        .filter(({ name }) => settings["timezone"] === "UTC" || !/^cast\((text|time)\) timetz/.test(name))
        .flatMap(({ name, isRich, draw }) => {
          // A new function does not change the calls of the others.
          const prng = new Prng(hashBytes(utf8(`${seed} ${name}`)) >>> 0);
          return Array.from({ length: isRich ? richCount : plainCount }, () => draw(prng));
        });
      const oracle = await Oracle.open(settings, url);
      const outcomes = await compareCalls(calls, oracle, settings);
      await oracle.close();

      const different = outcomes.filter(({ expected, literal, stored }) => literal !== expected || stored !== expected);
      expect(different.filter((each) => !isKnownDifference(each))).toEqual([]);
      // Equal errors prove little, and the known differences must stay rare.
      expect(outcomes.filter(({ expected }) => expected.startsWith("(")).length).toBeGreaterThan(0.7 * calls.length);
      expect(different.length).toBeLessThan(0.01 * calls.length);
    });
  });
});
