/**
 * Every setting in `pg_settings`, and the functions in `pg_proc` that `sql.ts` does not call: those of extensions, and
 * those that use the catalog, the session or the clock. A new function or setting is covered without a change here.
 */
import type { Prng } from "../../../src/base/prng.ts";
import { query } from "../../../src/protocols/pg/testing/raw-client.ts";
import { matrixSchema } from "../../../src/server/testing/matrix-statements.ts";
import { callSources } from "../../../src/sql/functions/testing/random-calls.ts";
import { arrayOf, valueTexts } from "../../../src/sql/functions/testing/random-strings.ts";
import { openDurableNode } from "../lib/fuzzed-node.ts";
import { edgeNumberText, edgeString, mutateText } from "../lib/mutate.ts";
import { checkSql, outcomeOf, PgClient } from "../lib/pg-client.ts";
import { literalOf } from "../lib/sql-mutator.ts";
import type { Target } from "../lib/target.ts";

const FUNCTIONS = `select proname, prokind,
  (select string_agg(y.typname, ',' order by n) from unnest(proargtypes) with ordinality u(t, n), pg_type y where y.oid = t)
  from pg_proc order by 1, 3`;
const OIDS = ["class", "type", "proc", "namespace", "constraint", "database", "roles", "trigger"]
  .map((name) => `(select oid from pg_${name} order by oid desc limit 6)`)
  .join(" union all ");

const words = [
  ..."t public.t n note s e t_pkey counting remove(int) public althing root pg_catalog int4 varchar(3)[] work_mem".split(
    " ",
  ),
  ..."select usage english simple pgoutput main sha256 aes bf md5 aes-cbc/pad:pkcs 0123456789abcdef".split(" "),
  ...["update with grant option", "the fat cats", "10 MB", "$2a$04$abcdefghijklmnopqrstuv"],
];
/** For the types that `valueTexts` lacks. */
const samples: Readonly<Record<string, readonly string[]>> = {
  ...{ hstore: ['a=>1, "b c"=>null', ""], vector: ["[1,2,3]", "[0,0,0]", "[1]"], aclitem: ["root=arw*/root"] },
  ...{ tsvector: ["a:1A cat:2,3"], tsquery: ["cat & !a:* <2> b"], regconfig: ["english"], regdictionary: ["simple"] },
};
const PROBE = "select now(), 1.5::float8, '1 day'::interval, '\\x00'::bytea, 1::money, n, note from t order by note";

async function rowsOf(client: PgClient, text: string): Promise<readonly (readonly string[])[]> {
  const responses = await client.require(text);
  return responses
    .filter(({ type }) => type === "D")
    .map(({ body }) => {
      const values: string[] = [];
      for (let at = 2; at < body.length;) {
        const length = Math.max(0, body.readInt32BE(at));
        values.push(body.toString("utf8", at + 4, (at += 4 + length)));
      }
      return values;
    });
}

function textOf(random: Prng, type: string, oids: readonly string[]): string {
  const sample = samples[type];
  if (type.startsWith("_")) return arrayOf(() => textOf(random, type.slice(1), oids))(random);
  if (sample !== undefined) return random.pick(sample);
  if (/^(?:oid|reg)/.test(type)) return random.pick([...oids, "0", "23", "1259", "4294967295"]);
  if (type.startsWith("int") && type !== "interval" && random.chance(0.6)) return String(random.between(-1, 5));
  const draw = /^(?:text|name|citext)$/.test(type) && random.chance(0.8) ? undefined : valueTexts.get(type);
  return draw === undefined ? random.pick(words) : draw(random);
}

export const catalog: Target = async (probe) => {
  const node = await openDurableNode(probe);
  const client = new PgClient(node);
  for (const [name] of await rowsOf(client, "select name from pg_available_extensions"))
    await client.require(`create extension if not exists "${name}"`);
  for (const text of matrixSchema.slice(0, 4)) await client.require(text);
  const covered = new Set(callSources.map(({ name }) => name.replaceAll(" ", "")));
  const functions = (await rowsOf(client, FUNCTIONS)).filter(
    ([name = "", , types]) => !covered.has(`${name}(${types})`) && !name.startsWith("pg_sleep"),
  );
  const settings = await rowsOf(client, "select name, setting, min_val, max_val from pg_settings order by 1");
  const oids = (await rowsOf(client, OIDS)).flat();
  const argumentOf = (random: Prng, declared: string): string => {
    const element = random.pick(["int4", "text", "float8"]);
    const type = /^any.*array$/.test(declared) ? `_${element}` : /^(?:any|record)/.test(declared) ? element : declared;
    const text = textOf(random, type, oids);
    const literal = random.chance(0.04) ? "null" : literalOf(random.chance(0.2) ? mutateText(random, text) : text);
    return `${literal}::"${type}"`;
  };
  const statementOf = (random: Prng): string => {
    if (random.chance(0.15)) {
      const [name = "", ...valid] = random.pick(settings);
      const value = random.pick([
        random.pick(valid),
        mutateText(random, valid[0] ?? ""),
        edgeNumberText(random),
        edgeString(random),
      ]);
      return `select set_config('${name}', ${literalOf(value)}, true); show ${name}; ${PROBE}`;
    }
    const [name, kind, types = ""] = random.pick(functions);
    const call = `"${name}"(${(types === "" ? [] : types.split(",")).map((type) => argumentOf(random, type)).join(", ")})`;
    return kind === "f" ? `select ${call} limit 20` : `select ${call} over (order by n) from t`;
  };
  return {
    run: async (random) => {
      const text = statementOf(random);
      probe.sending(text);
      return outcomeOf(await client.exchange(query(`begin; ${text}`), query("rollback")));
    },
    check: () => checkSql(node),
    close: () => node.close(),
  };
};
