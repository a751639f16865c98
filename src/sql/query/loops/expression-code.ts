/** Generates the statements that evaluate an expression for the current row of a loop (`loop-source.ts`). */
import type { Expression } from "../bound/bound-tree.ts";
import { childrenOf } from "../bound/expression.ts";
import { type Kind, kindOf, type LoopSource, type Operand, partsOf, scalar } from "./loop-source.ts";
import {
  booleanOf,
  COMMON_DAYS,
  callCode,
  castCode,
  dayOf,
  nameOf,
  type OperatorCode,
  withoutPadding,
} from "./operator-code.ts";

/** Further nodes bail out. V8 does not optimize long functions, and compiling them would block the event loop. */
const NODES_MAX = 250;

type Node<T extends Expression["type"]> = Expression & { readonly type: T };

/** The expression without casts that leave the stored bytes as they are. */
export function withoutRelabel(e: Expression): Expression {
  if (e.type !== "relabel" && (e.type !== "cast" || e.typmod >= 0)) return e;
  const [from, to] = [e.argument.dataType, e.dataType];
  const isWidening = /^int[24] int8$/.test(`${nameOf(from)} ${nameOf(to)}`);
  const isSame = (e.type === "relabel" || e.cast.isRelabel) && from.representation === to.representation;
  return isWidening || isSame ? withoutRelabel(e.argument) : e;
}

export class ExpressionCode {
  nodes = 0;
  readonly #source: LoopSource;
  /** The positions of the columns, by variable id. */
  readonly #positions: ReadonlyMap<number, number>;
  readonly #lets = new Set<number>();
  readonly #isConstant = new Map<Expression, boolean>();

  constructor(source: LoopSource, positions: ReadonlyMap<number, number>) {
    this.#source = source;
    this.#positions = positions;
  }

  /** Continues with the next row unless the condition is true. */
  require(condition: Expression): void {
    const source = this.#source;
    let hasRest = false;
    const test = (e: Expression): void => {
      // Any conjunct of a filter may reject a row before the others are evaluated.
      if (e.type === "and" && e.isFilter === true) for (const arg of e.args) test(arg);
      else if (this.nodes > NODES_MAX) hasRest = true;
      else if (!source.attempt(() => source.line(`if (!${this.value(e).value}) continue;`))) hasRest = true;
    };
    test(condition);
    if (hasRest) source.bail("boolean");
  }

  /** The operand has the kind of the expression's type, if that has one. */
  value(e: Expression): Operand {
    const kind = kindOf(e.dataType);
    if (kind === undefined || ++this.nodes > NODES_MAX) return this.#source.bail(kind ?? "bytes");
    const operand = this.#isRowIndependent(e) ? this.#constant(e, kind) : this.#node(e, kind);
    return operand?.kind === kind ? operand : this.#source.bail(kind);
  }

  /** Whether the value is NULL. A column may have any type. */
  isNull(e: Expression): string {
    const position = e.type === "variable" ? this.#positions.get(e.variable.id) : undefined;
    return position === undefined ? this.value(e).isNull : this.#source.span(position).isNull;
  }

  #isRowIndependent(e: Expression): boolean {
    if (e.type === "variable") return !this.#positions.has(e.variable.id) && !this.#lets.has(e.variable.id);
    let isConstant = this.#isConstant.get(e);
    if (isConstant === undefined) {
      if (e.type === "let") this.#lets.add(e.variable.id);
      const isVolatile = e.type === "call" && e.call.volatility === "volatile";
      isConstant = !isVolatile && childrenOf(e).every((child) => this.#isRowIndependent(child));
      this.#isConstant.set(e, isConstant);
    }
    return isConstant;
  }

  #constant(e: Expression, kind: Kind): Operand {
    const source = this.#source;
    const name = source.constant(e, "value");
    const field = (suffix: string): string => source.hoisted(`${name}.${suffix}`);
    const isNull = field("isNull");
    if (kind === "bytes")
      return { kind, isNull, value: field("bytes"), scale: "0", start: "0", end: field("bytes.length") };
    if (kind === "boolean") return scalar(kind, isNull, field("number === 1"));
    const isSmall = ["int2", "int4", "date"].includes(nameOf(e.dataType));
    return scalar(kind, isNull, field(isSmall ? "number | 0" : "number"), kind === "numeric" ? field("scale") : "0");
  }

  /** Returns undefined if there is no code for the node. */
  #node(e: Expression, kind: Kind): Operand | undefined {
    const source = this.#source;
    switch (e.type) {
      case "variable": {
        const { id } = e.variable;
        const position = this.#positions.get(id);
        const known = source.variable(id);
        return (
          known ?? (position === undefined ? undefined : source.define(id, source.column(position, e.dataType, kind)))
        );
      }
      case "let":
        this.#lets.add(e.variable.id);
        source.define(e.variable.id, this.value(e.value));
        return this.value(e.body);
      case "relabel":
        return this.#relabel(e.argument, e, kind);
      case "cast":
        if (e.typmod >= 0) return undefined;
        if (e.cast.isRelabel) return this.#relabel(e.argument, e, kind);
        return this.#apply(castCode(e.cast.from, e.cast.to), [e.argument]);
      case "call":
        return this.#call(e, kind);
      case "and":
      case "or":
        return this.#junction(e);
      case "not": {
        const { isNull, value } = this.value(e.argument);
        return booleanOf(source, isNull, `!${value}`);
      }
      case "is-null":
        if (e.argument.dataType.representation === "record") return undefined;
        return booleanOf(source, "false", `${e.isNegated ? "!" : ""}${this.isNull(e.argument)}`);
      case "is": {
        const { isNull, value } = this.value(e.argument);
        const test = e.value === null ? isNull : e.value ? value : `!${isNull} && !${value}`;
        return booleanOf(source, "false", e.isNegated ? `!(${test})` : test);
      }
      case "distinct": {
        const code = callCode("=", e.equal.argumentTypes);
        if (code === undefined) return undefined;
        const [a, b] = [this.value(e.left), this.value(e.right)];
        const isSame = `${code(source, a, b, b).value} || ${a.isNull} && ${b.isNull}`;
        return booleanOf(source, "false", e.isNegated ? isSame : `!(${isSame})`);
      }
      case "case":
        return this.#firstOf(kind, (choose) => {
          for (const { when, result } of this.#withinLimit(e.branches))
            source.block(`if (${this.value(when).value})`, () => choose(this.value(result)));
          choose(this.value(e.otherwise));
        });
      case "coalesce":
        return this.#firstOf(kind, (choose) => {
          for (const arg of this.#withinLimit(e.args)) {
            const operand = this.value(arg);
            source.block(`if (!${operand.isNull})`, () => choose(operand));
          }
        });
      case "quantified":
        return this.#membership(e);
      default:
        return undefined;
    }
  }

  #relabel(argument: Expression, e: Expression, kind: Kind): Operand | undefined {
    if (kindOf(argument.dataType) === kind) return this.value(argument);
    return this.#apply(castCode(argument.dataType, e.dataType), [argument]);
  }

  #apply(code: OperatorCode | undefined, args: readonly Expression[]): Operand | undefined {
    if (code === undefined) return undefined;
    const [a, b = a, c = a] = args.map((arg) => this.value(arg)) as [Operand, Operand?, Operand?];
    return code(this.#source, a, b, c);
  }

  #call({ call, args }: Node<"call">, kind: Kind): Operand | undefined {
    const source = this.#source;
    const [first, second] = args;
    const types = call.argumentTypes.map(nameOf).join();
    if (first !== undefined && second !== undefined) {
      const isLike = call.name === "~~" || call.name === "!~~";
      if (isLike && (types === "text,text" || types === "bpchar,text") && this.#isRowIndependent(second)) {
        const text = this.value(first);
        const pattern = source.hoisted(`${source.constant(second, "pattern")}.items`);
        source.line(`work += ${text.end} - ${text.start};`);
        return booleanOf(source, text.isNull, `${call.name === "~~" ? "" : "!"}isLike(${partsOf(text)}, ${pattern})`);
      }
      const isPart = call.name === "extract" || call.name === "date_part";
      if (isPart && (types === "text,date" || types === "text,timestamp") && this.#isRowIndependent(first)) {
        const field = source.hoisted(`${source.constant(first, "field")}.number | 0`);
        const { isNull, value } = types === "text,date" ? this.value(second) : dayOf(source, this.value(second));
        source.bailIf(`Math.abs(${value}) > ${COMMON_DAYS}`);
        return scalar(kind, isNull, source.local(`${isNull} ? 0 : datePart(${field}, ${value})`));
      }
    }
    return args.length === call.argumentTypes.length
      ? this.#apply(callCode(call.name, call.argumentTypes), args)
      : undefined;
  }

  #junction({ type, args, isFilter }: Node<"and" | "or">): Operand {
    const source = this.#source;
    return this.#firstOf("boolean", (choose) => {
      const hasNull = source.name("n");
      source.line(`let ${hasNull} = false;`);
      for (const arg of this.#withinLimit(args)) {
        const { isNull, value } = this.value(arg);
        const decides = type === "or" ? value : isFilter === true ? `!${value}` : `!${value} && !${isNull}`;
        source.block(`if (${decides})`, () => choose(scalar("boolean", "false", type === "or" ? "true" : "false")));
        source.line(`${hasNull} ||= ${isNull};`);
      }
      choose(scalar("boolean", hasNull, type === "or" ? "false" : `!${hasNull}`));
    });
  }

  /** Yields the parts of a node until the loop has too many nodes. A row that needs a further part bails out. */
  *#withinLimit<T>(parts: readonly T[]): Generator<T, void> {
    for (const part of parts) {
      if (this.nodes > NODES_MAX) return void this.#source.bail("boolean");
      yield part;
    }
  }

  /** The first operand that the code passes to `choose` at run time, or NULL. */
  #firstOf(kind: Kind, build: (choose: (operand: Operand) => void) => void): Operand {
    const source = this.#source;
    const result = source.declare(kind);
    const label = source.name("choice");
    source.block(`${label}:`, () =>
      build((operand) => {
        source.assign(result, operand);
        source.line(`break ${label};`);
      }),
    );
    return result;
  }

  /** IN and NOT IN with a list that is the same for all rows. */
  #membership({ call, isAll, left, array }: Node<"quantified">): Operand | undefined {
    const source = this.#source;
    const kind = kindOf(left.dataType);
    const [leftType, rightType] = call.argumentTypes.map(nameOf);
    const isComparable = leftType === rightType || `${leftType}${rightType}`.replaceAll(/int[248]/g, "") === "";
    if (call.name !== (isAll ? "<>" : "=") || !isComparable || callCode("=", call.argumentTypes) === undefined)
      return undefined;
    const { element } = array.dataType;
    if ((kind !== "integer" && kind !== "bytes") || element === undefined || nameOf(element) !== rightType)
      return undefined;
    if (!this.#isRowIndependent(array)) return undefined;
    const list = source.constant(array, "list");
    const [items, hasNull] = [source.hoisted(`${list}.items`), source.hoisted(`${list}.isNull`)];
    const operand = leftType === "bpchar" ? withoutPadding(source, this.value(left)) : this.value(left);
    const isFound = source.local(
      kind === "integer" ? `${items}.has(${operand.value})` : `isListed(${partsOf(operand)}, ${items})`,
    );
    const isNull = source.local(`${operand.isNull} || !${isFound} && ${hasNull}`);
    return booleanOf(source, isNull, isAll ? `!${isFound}` : isFound);
  }
}
