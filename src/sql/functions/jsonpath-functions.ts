/** The functions and operators that apply a jsonpath. */
import { SqlError } from "../sql-error.ts";
import { isObject } from "../values/jsonb-text.ts";
import type { JsonPath } from "../values/jsonpath-tree.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { Jsonb, type JsonNode, type SqlValue } from "../values/sql-value.ts";
import { type FunctionDefinition, fn, operator, setOf, stable } from "./define-function.ts";
import { type Failure, type Item, PathEvaluation } from "./jsonpath-evaluation.ts";
import { PathTime } from "./jsonpath-times.ts";

type Query<T> = (evaluation: PathEvaluation, isSilent: boolean) => T;

function fail({ sqlState, message, hint }: Failure, isSilent: boolean): null {
  if (isSilent) return null;
  throw new SqlError(sqlState, message, { hint });
}

const itemsOf: Query<readonly JsonNode[]> = (evaluation, isSilent) => {
  const items: Item[] = [];
  const failure = evaluation.collect(items);
  if (failure !== undefined) fail(failure, isSilent);
  return items.map((item) => (item instanceof PathTime ? item.text : item));
};

const exists: Query<SqlValue> = (evaluation, isSilent) => {
  const result = evaluation.exists();
  return typeof result === "boolean" ? result : fail(result, isSilent);
};

const match: Query<SqlValue> = (evaluation, isSilent) => {
  const items = itemsOf(evaluation, isSilent);
  const [item] = items;
  if (items.length === 1 && (item === null || typeof item === "boolean")) return item;
  return fail({ sqlState: "22038", message: "single boolean result is expected" }, isSilent);
};

const first: Query<SqlValue> = (evaluation, isSilent) => {
  const [item] = itemsOf(evaluation, isSilent);
  return item === undefined ? null : new Jsonb(item);
};

function* rows(evaluation: PathEvaluation, isSilent: boolean): Iterable<SqlValue> {
  for (const item of itemsOf(evaluation, isSilent)) yield new Jsonb(item);
}

const withArguments =
  <T>(query: Query<T>, usesTimeZone: boolean) =>
  (environment: SqlEnvironment, target: Jsonb, path: JsonPath, ...[vars, isSilent]: readonly SqlValue[]): T => {
    const variables = vars instanceof Jsonb ? vars.root : new Map<string, JsonNode>();
    if (!isObject(variables)) {
      throw new SqlError("22023", '"vars" argument is not an object', {
        detail: 'Jsonpath parameters should be encoded as key-value pairs of "vars" object.',
      });
    }
    return query(new PathEvaluation(path, target.root, { variables, usesTimeZone }, environment), isSilent === true);
  };

const ARGUMENTS = "(target jsonb, path jsonpath, vars jsonb=, silent bool=)";

export const jsonpathFunctions = (): readonly FunctionDefinition[] => [
  ...Object.entries({ "@?": exists, "@@": match }).map(([symbol, query]) =>
    operator(`jsonb ${symbol} jsonpath bool`, (environment, { root }: Jsonb, path: JsonPath) =>
      query(new PathEvaluation(path, root, { variables: undefined, usesTimeZone: false }, environment), true),
    ),
  ),
  ...[false, true].flatMap((usesZone) => {
    const [suffix, options] = usesZone ? ["_tz", stable] : ["", {}];
    const define = (name: string, result: string, query: Query<SqlValue>): FunctionDefinition =>
      fn(`jsonb_path_${name}${suffix}${ARGUMENTS} ${result}`, withArguments(query, usesZone), options);
    return [
      define("exists", "bool", exists),
      define("match", "bool", match),
      define("query_array", "jsonb", (evaluation, isSilent) => new Jsonb(itemsOf(evaluation, isSilent))),
      define("query_first", "jsonb", first),
      setOf(`jsonb_path_query${suffix}${ARGUMENTS} jsonb`, () => withArguments(rows, usesZone), options),
    ];
  }),
];
