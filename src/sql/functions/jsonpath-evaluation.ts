/**
 * Evaluates a jsonpath on a jsonb value.
 * Source  PostgreSQL 15, section 9.16.2 of its documentation.
 *
 * Each node passes its items to a consumer. Errors that depend on the data are returned, not thrown, because predicates
 * turn them into unknown, and the `silent` argument suppresses them.
 *
 * jsonpath/charged. Every item that a step visits and every pair that a predicate tests is charged to the budget. A
 *     short path such as `$.**.**.**` can visit a number of items that is exponential in its length.
 */
import { LONG_WORK } from "../budget/budget.ts";
import { checkItemCount } from "../budget/size-limits.ts";
import { hasState, SqlError } from "../sql-error.ts";
import { jsonObject } from "../values/jsonb-order.ts";
import { jsonString } from "../values/jsonb-text.ts";
import type { Arithmetic, Comparison, JsonPath, PathNode, Predicate, Step } from "../values/jsonpath-tree.ts";
import { float8Type } from "../values/number-types.ts";
import { Numeric } from "../values/numeric.ts";
import * as numbers from "../values/numeric-arithmetic.ts";
import { numericText } from "../values/numeric-text.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { JsonNode, JsonObject } from "../values/sql-value.ts";
import { compareText } from "../values/text-order.ts";
import { sizeOf } from "../values/value-size.ts";
import { kindOfNode } from "./jsonb-updates.ts";
import { convertItem } from "./jsonpath-conversions.ts";
import { checkTemplate, comparePathTimes, convertTime, PathTime, parsePathTime, templateOf } from "./jsonpath-times.ts";
import { compilePattern, type Pattern } from "./regular-expression.ts";

export type Item = JsonNode | PathTime;

export interface Failure {
  readonly sqlState: string;
  readonly message: string;
  readonly hint?: string | undefined;
}

/** undefined: evaluation continues. "found": the consumer needs no more items. */
type Outcome = undefined | "found" | Failure;
type Consumer = (item: Item) => Outcome;
/** null: unknown. */
type Truth = boolean | null;

interface Scope {
  /** `@` */
  readonly current: Item;
  /** The value of `last`. */
  readonly last: number;
  /** A missing key or an item of the wrong kind yields nothing instead of an error. */
  readonly isLenient: boolean;
}

export interface PathOptions {
  /** undefined: every variable is null. */
  readonly variables: ReadonlyMap<string, Item> | undefined;
  readonly usesTimeZone: boolean;
}

const ITEM_WORK = 200;

const isList = (item: Item): item is readonly JsonNode[] => Array.isArray(item);
const isObject = (item: Item): item is JsonObject => item instanceof Map;
const failure = (sqlState: string, message: string): Failure => ({ sqlState, message });
const onlyFor = (sqlState: string, what: string, kind: string): Failure =>
  failure(sqlState, `jsonpath ${what} can only be applied to ${kind}`);

function each(items: Iterable<Item>, consume: Consumer): Outcome {
  for (const item of items) {
    const outcome = consume(item);
    if (outcome !== undefined) return outcome;
  }
  return undefined;
}

/** Passes on the result of `compute`, or returns its data exception. */
function attempt(compute: () => Item, consume: Consumer): Outcome {
  let item: Item;
  try {
    item = compute();
  } catch (error) {
    if (error instanceof SqlError && error.sqlState.startsWith("22")) return error;
    throw error;
  }
  return consume(item);
}

/** NaN if the text is malformed or out of range. */
function floatOf(text: string, environment: SqlEnvironment): number {
  try {
    return Number(float8Type.parse(text, -1, environment));
  } catch (error) {
    if (hasState(error, "22P02", "22003")) return Number.NaN;
    throw error;
  }
}

const arithmetic: Readonly<Record<Arithmetic, (a: Numeric, b: Numeric) => Numeric>> = {
  "+": numbers.addNumeric,
  "-": numbers.subtractNumeric,
  "*": numbers.multiplyNumeric,
  "/": numbers.divideNumeric,
  "%": numbers.remainderNumeric,
};

const orderTests: Readonly<Record<Comparison, (order: number) => boolean>> = {
  "==": (order) => order === 0,
  "!=": (order) => order !== 0,
  "<": (order) => order < 0,
  "<=": (order) => order <= 0,
  ">": (order) => order > 0,
  ">=": (order) => order >= 0,
};

/** Without `s` a period does not match a newline, and with `m` the anchors do. */
function patternOf(source: string, flags: string): Pattern {
  const [isDotAll, isMultiline] = [flags.includes("s"), flags.includes("m")];
  const lines = isDotAll ? (isMultiline ? "w" : "") : isMultiline ? "n" : "p";
  return compilePattern(source, (flags.includes("i") ? "i" : "") + (flags.includes("q") ? "q" : lines));
}

export class PathEvaluation {
  readonly #path: JsonPath;
  readonly #root: JsonNode;
  readonly #options: PathOptions;
  readonly #environment: SqlEnvironment;
  /** The ids of `.keyvalue()`. */
  readonly #ids = new Map<JsonNode, number>();

  constructor(path: JsonPath, root: JsonNode, options: PathOptions, environment: SqlEnvironment) {
    this.#path = path;
    this.#root = root;
    this.#options = options;
    this.#environment = environment;
  }

  get #top(): Scope {
    return { current: this.#root, last: 0, isLenient: this.#path.isLax };
  }

  /** Appends the items, also those before a failure. */
  collect(items: Item[]): Failure | undefined {
    return this.#collect(this.#path.root, this.#top, false, items);
  }

  exists(): boolean | Failure {
    return this.#exists(this.#path.root, this.#top);
  }

  /** In strict mode, a failure after the first item counts too. */
  #exists(node: PathNode, scope: Scope): boolean | Failure {
    let isFound = false;
    const consume = (): Outcome => {
      isFound = true;
      return this.#path.isLax ? "found" : undefined;
    };
    const outcome =
      node.type === "sign" && this.#path.isLax
        ? this.#signed(node, scope, consume, true)
        : this.#evaluate(node, scope, consume);
    return typeof outcome === "object" ? outcome : isFound;
  }

  /** `unwraps`: in lax mode, replaces each array with its elements. */
  #collect(node: PathNode, scope: Scope, unwraps: boolean, items: Item[]): Failure | undefined {
    const add = (item: Item): undefined => {
      this.#environment.budget.spend(ITEM_WORK);
      checkItemCount(items.push(item));
    };
    const outcome = this.#evaluate(node, scope, (item) =>
      unwraps && this.#path.isLax && isList(item) ? each(item, add) : add(item),
    );
    return outcome === "found" ? undefined : outcome;
  }

  #evaluate(node: PathNode, scope: Scope, consume: Consumer): Outcome {
    this.#environment.budget.spend(ITEM_WORK);
    switch (node.type) {
      case "literal":
        return consume(node.value);
      case "$":
        return consume(this.#root);
      case "@":
        return consume(scope.current);
      case "last":
        return consume(numbers.numericOf(scope.last));
      case "variable": {
        const { variables } = this.#options;
        const value = variables === undefined ? null : variables.get(node.name);
        if (value === undefined) throw new SqlError("42704", `could not find jsonpath variable "${node.name}"`);
        return consume(value);
      }
      case "arithmetic":
        return this.#arithmetic(node, scope, consume);
      case "sign":
        return this.#signed(node, scope, consume, false);
      case "chain":
        return this.#evaluate(node.base, scope, (item) => this.#follow(node.steps, 0, item, scope, consume));
      default:
        return consume(this.#test(node, scope));
    }
  }

  #arithmetic(
    { operator, left, right }: PathNode & { readonly type: "arithmetic" },
    scope: Scope,
    consume: Consumer,
  ): Outcome {
    const [lefts, rights]: [Item[], Item[]] = [[], []];
    const failed = this.#collect(left, scope, true, lefts) ?? this.#collect(right, scope, true, rights);
    if (failed !== undefined) return failed;
    const [a, b] = [lefts, rights].map((items) => (items.length === 1 ? items[0] : undefined));
    if (!(a instanceof Numeric && b instanceof Numeric)) {
      const side = a instanceof Numeric ? "right" : "left";
      return failure("22038", `${side} operand of jsonpath operator ${operator} is not a single numeric value`);
    }
    this.#environment.budget.spend(1_000 * (sizeOf(a) + sizeOf(b)));
    return attempt(() => arithmetic[operator](a, b), consume);
  }

  #signed(
    { operator, operand }: PathNode & { readonly type: "sign" },
    scope: Scope,
    consume: Consumer,
    skipsOthers: boolean,
  ): Outcome {
    const items: Item[] = [];
    return (
      this.#collect(operand, scope, true, items) ??
      each(items, (item) => {
        if (item instanceof Numeric) return consume(operator === "-" ? numbers.negateNumeric(item) : item);
        if (skipsOthers) return undefined;
        return failure("2203B", `operand of unary jsonpath operator ${operator} is not a numeric value`);
      })
    );
  }

  /** Applies the steps from `at` on. */
  #follow(steps: readonly Step[], at: number, item: Item, scope: Scope, consume: Consumer): Outcome {
    this.#environment.budget.spend(ITEM_WORK);
    const step = steps[at];
    if (step === undefined) return consume(item);
    const inner = step.type === "descendants" ? { ...scope, isLenient: true } : scope;
    const next: Consumer = (result) => this.#follow(steps, at + 1, result, inner, consume);
    if (!this.#path.isLax || !isList(item) || !unwrapsArrays(step)) return this.#step(step, item, scope, next);
    this.#environment.budget.spend(item.length * ITEM_WORK);
    return each(item, (element) => this.#step(step, element, scope, next));
  }

  #step(step: Step, item: Item, scope: Scope, next: Consumer): Outcome {
    const mismatch = (sqlState: string, accessor: string, kind: string): Outcome =>
      scope.isLenient ? undefined : onlyFor(sqlState, `${accessor} accessor`, kind);
    switch (step.type) {
      case "key": {
        if (!isObject(item)) return mismatch("2203A", "member", "an object");
        const value = item.get(step.key);
        if (value !== undefined) return next(value);
        return scope.isLenient
          ? undefined
          : failure("2203A", `JSON object does not contain key ${jsonString(step.key)}`);
      }
      case ".*":
        return isObject(item) ? each(item.values(), next) : mismatch("2203C", "wildcard member", "an object");
      case "[*]":
        if (isList(item)) return each(item, next);
        return this.#path.isLax ? next(item) : mismatch("22039", "wildcard array", "an array");
      case "subscripts":
        if (!isList(item) && !this.#path.isLax) return mismatch("22039", "array", "an array");
        return this.#elements(step, isList(item) ? item : [item], scope, next);
      case "descendants":
        return this.#descendants(step, item, next);
      case "filter":
        return this.#test(step.predicate, { ...scope, current: item }) === true ? next(item) : undefined;
      case "method":
        return this.#method(step, item, scope, next);
    }
  }

  #elements(
    { ranges }: Step & { readonly type: "subscripts" },
    list: readonly Item[],
    outer: Scope,
    next: Consumer,
  ): Outcome {
    const scope = { ...outer, last: list.length - 1 };
    for (const [first, second] of ranges) {
      const from = this.#index(first, scope);
      if (typeof from === "object") return from;
      const to = second === undefined ? from : this.#index(second, scope);
      if (typeof to === "object") return to;
      if (!scope.isLenient && (from < 0 || from > to || to > scope.last))
        return failure("22033", "jsonpath array subscript is out of bounds");
      const outcome = each(list.slice(Math.max(from, 0), Math.max(to + 1, 0)), next);
      if (outcome !== undefined) return outcome;
    }
    return undefined;
  }

  #index(node: PathNode, scope: Scope): number | Failure {
    const items: Item[] = [];
    const failed = this.#collect(node, scope, false, items);
    if (failed !== undefined) return failed;
    const [item] = items;
    if (items.length !== 1 || !(item instanceof Numeric))
      return failure("22033", "jsonpath array subscript is not a single numeric value");
    const index = Number(numbers.truncateNumeric(item, 0).coefficient);
    return index === (index | 0) ? index : failure("22033", "jsonpath array subscript is out of integer range");
  }

  /** In preorder. `{last}` selects the leaves. */
  #descendants({ first, last }: Step & { readonly type: "descendants" }, root: Item, next: Consumer): Outcome {
    const wantsLeaves = !Number.isFinite(first) && !Number.isFinite(last);
    const open: Iterator<Item>[] = [[root].values()];
    for (let top = open.at(-1); top !== undefined; top = open.at(-1)) {
      this.#environment.budget.spend(ITEM_WORK);
      const entry = top.next();
      if (entry.done === true) {
        open.pop();
        continue;
      }
      const [item, level] = [entry.value, open.length - 1];
      const children = isList(item) ? item.values() : isObject(item) ? item.values() : undefined;
      const outcome = level >= first || (wantsLeaves && level > 0 && children === undefined) ? next(item) : undefined;
      if (outcome !== undefined) return outcome;
      if (children !== undefined && level < last) open.push(children);
    }
    return undefined;
  }

  #method(step: Step & { readonly type: "method" }, item: Item, scope: Scope, next: Consumer): Outcome {
    const { name, template, modifiers } = step;
    const title = `item method .${name}()`;
    if (typeof item === "string" || item instanceof Numeric) this.#environment.budget.spend(sizeOf(item) * ITEM_WORK);
    switch (name) {
      case "type":
        return next(item instanceof PathTime ? item.typeName : kindOfNode(item));
      case "size":
        if (isList(item) || this.#path.isLax) return next(numbers.numericOf(isList(item) ? item.length : 1));
        return scope.isLenient ? undefined : onlyFor("22039", title, "an array");
      case "abs":
      case "floor":
      case "ceiling": {
        const apply = { abs: numbers.absNumeric, floor: numbers.floorNumeric, ceiling: numbers.ceilNumeric }[name];
        return item instanceof Numeric ? next(apply(item)) : onlyFor("22036", title, "a numeric value");
      }
      case "double":
        return this.#double(item, title, next);
      case "keyvalue":
        return isObject(item) ? this.#members(item, next) : onlyFor("2203C", title, "an object");
      case "datetime":
        return typeof item === "string" ? this.#time(item, template, next) : onlyFor("22031", title, "a string");
      case "date":
      case "time":
      case "time_tz":
      case "timestamp":
      case "timestamp_tz": {
        if (typeof item !== "string") return onlyFor("22031", title, "a string");
        this.#environment.budget.spend(200 * ITEM_WORK);
        const { usesTimeZone } = this.#options;
        return attempt(() => convertTime(name, modifiers[0], item, usesTimeZone, this.#environment), next);
      }
      default:
        return attempt(() => convertItem(name, modifiers, item, this.#environment), next);
    }
  }

  #double(item: Item, title: string, next: Consumer): Outcome {
    const isNumber = item instanceof Numeric;
    if (!isNumber && typeof item !== "string") return onlyFor("22036", title, "a string or numeric value");
    const value = floatOf(isNumber ? numericText(item) : item, this.#environment);
    if (Number.isFinite(value)) return next(isNumber ? item : numbers.numericOfFloat(value, 15));
    const problem = isNumber
      ? "is out of range for type double precision"
      : "is not a valid representation of a double precision number";
    return failure("22036", `${isNumber ? "numeric" : "string"} argument of jsonpath ${title} ${problem}`);
  }

  /** The root has the id 0. The others are numbered as they are visited. */
  #members(object: JsonObject, next: Consumer): Outcome {
    if (!this.#ids.has(object)) this.#ids.set(object, object === this.#root ? 0 : this.#ids.size + 1);
    const id = numbers.numericOf(this.#ids.get(object) ?? 0);
    for (const [key, value] of object) {
      this.#environment.budget.created(4 * ITEM_WORK);
      const outcome = next(jsonObject(Object.entries({ id, key, value })));
      if (outcome !== undefined) return outcome;
    }
    return undefined;
  }

  #time(text: string, template: string | undefined, next: Consumer): Outcome {
    this.#environment.budget.spend((20 + (template?.length ?? 0)) * 10 * ITEM_WORK);
    if (template !== undefined) checkTemplate(template);
    const parse = (): Item => {
      try {
        return parsePathTime(text, template ?? templateOf(text));
      } catch (error) {
        if (template !== undefined || !(error instanceof SqlError)) throw error;
        throw new SqlError("22031", `datetime format is not recognized: "${text}"`, {
          hint: "Use a datetime template argument to specify the input data format.",
        });
      }
    };
    return attempt(parse, next);
  }

  #test(node: Predicate, scope: Scope): Truth {
    // The parser puts only predicates below these.
    const inner = (operand: PathNode): Truth => this.#test(operand as Predicate, scope);
    switch (node.type) {
      case "junction": {
        const decisive = node.operator === "||";
        const left = inner(node.left);
        const right = left === decisive ? decisive : inner(node.right);
        return right === !decisive ? left : right;
      }
      case "not": {
        const truth = inner(node.operand);
        return truth === null ? null : !truth;
      }
      case "is-unknown":
        return inner(node.operand) === null;
      case "exists": {
        const result = this.#exists(node.operand, scope);
        return typeof result === "boolean" ? result : null;
      }
      case "like-regex": {
        const pattern: PathNode = { type: "literal", value: node.pattern };
        return this.#anyPair(node.operand, pattern, false, scope, (item) => this.#matches(item, node));
      }
      case "comparison": {
        const { operator, left, right } = node;
        return this.#anyPair(left, right, operator !== "starts with", scope, (a, b) => this.#compare(operator, a, b));
      }
    }
  }

  /** In lax mode the first true pair decides, and in strict mode the first unknown one. */
  #anyPair(
    left: PathNode,
    right: PathNode,
    unwrapsRight: boolean,
    scope: Scope,
    test: (a: Item, b: Item) => Truth,
  ): Truth {
    const [lefts, rights]: [Item[], Item[]] = [[], []];
    if ((this.#collect(left, scope, true, lefts) ?? this.#collect(right, scope, unwrapsRight, rights)) !== undefined)
      return null;
    const decisive = this.#path.isLax ? true : null;
    let result: Truth = false;
    for (const a of lefts) {
      const work = ITEM_WORK + (typeof a === "string" || a instanceof Numeric ? 4 * sizeOf(a) : 0);
      for (const b of rights) {
        this.#environment.budget.spend(work);
        const truth = test(a, b);
        if (truth === decisive) return truth;
        if (truth !== false) result = truth;
      }
    }
    return result;
  }

  #matches(item: Item, { pattern, flags }: Predicate & { readonly type: "like-regex" }): Truth {
    if (typeof item !== "string") return null;
    const { budget } = this.#environment;
    const work = (item.length + 16) * pattern.length * (pattern.includes("{") ? 10_000 : 10);
    const test = (): boolean => patternOf(pattern, flags).test(item);
    if (work >= LONG_WORK) return budget.watched(0, test, work);
    budget.spend(work);
    return test();
  }

  #compare(operator: Comparison | "starts with", a: Item, b: Item): Truth {
    const areStrings = typeof a === "string" && typeof b === "string";
    if (operator === "starts with") return areStrings ? a.startsWith(b) : null;
    if (a === null || b === null) return a === b ? orderTests[operator](0) : operator === "!=";
    let order: number | undefined;
    if (areStrings) order = compareText(a, b);
    else if (typeof a === "boolean" && typeof b === "boolean") order = Number(a) - Number(b);
    else if (a instanceof Numeric && b instanceof Numeric) order = numbers.compareNumeric(a, b);
    else if (a instanceof PathTime && b instanceof PathTime)
      order = comparePathTimes(a, b, this.#options.usesTimeZone ? this.#environment : undefined);
    return order === undefined ? null : orderTests[operator](order);
  }
}

/** Whether lax mode applies the step to each element of an array. */
function unwrapsArrays(step: Step): boolean {
  if (step.type === "method") return step.name !== "type" && step.name !== "size";
  return step.type === "key" || step.type === ".*" || step.type === "filter";
}
