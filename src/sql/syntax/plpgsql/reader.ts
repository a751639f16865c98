/** The parts of the PL/pgSQL parser below statements: scopes, declarations, targets and embedded SQL. */
import { type SqlError } from "../../sql-error.ts";
import { isName, isOneOf, type Token, Tokens } from "./tokens.ts";
import {
  type DeclaredType,
  findVariable,
  type Into,
  type Query,
  type Scope,
  type Scroll,
  type SqlText,
  type Target,
  type Variable,
  type Visible,
} from "./tree.ts";

/** A part of the parser that may pause, as the `Steps` of `budget/steps.ts` do. */
export type Parsing<T> = Generator<number, T, void>;

/** A few milliseconds of parsing. */
const PIECE_LENGTH = 4_096;

export class Reader extends Tokens {
  readonly variables: Variable[] = [];
  readonly texts: SqlText[] = [];
  #scope: Scope = { label: undefined, names: new Map(), parent: undefined };
  #order = 0;
  #pausedAt = 0;

  /** Called between two statements or declarations. True once for each piece of the body. */
  endsPiece(): boolean {
    if (this.last.to - this.#pausedAt < PIECE_LENGTH) return false;
    this.#pausedAt = this.last.to;
    return true;
  }

  get visible(): Visible {
    return { scope: this.#scope, order: this.#order };
  }

  *inScope<T>(label: string | undefined, parse: Parsing<T>): Parsing<T> {
    const parent = this.#scope;
    this.#scope = { label, names: new Map(), parent };
    const result = yield* parse;
    this.#scope = parent;
    return result;
  }

  declare(fields: Omit<Variable, "slot" | "line">, line: number = this.last.line): Variable {
    const variable = { ...fields, line, slot: this.variables.length };
    this.variables.push(variable);
    this.alias(variable.name, variable);
    return variable;
  }

  declareBuiltin(name: string, type: string, isConstant = false): Variable {
    return this.declare({ name, type: { type: "builtin", name: type }, isConstant });
  }

  alias(name: string, variable: Variable): void {
    this.#scope.names.set(name, { variable, order: this.#order++ });
  }

  // Embedded SQL

  /** Reads up to one of `ends` outside parentheses, which is not consumed. */
  expression(...ends: readonly string[]): SqlText {
    return this.register({ ...this.span("expression", ends), form: "expression" });
  }

  statement(...ends: readonly string[]): SqlText {
    return this.register({ ...this.span("statement", ends), form: "statement" });
  }

  register(text: Omit<SqlText, keyof Visible>): SqlText {
    const sql = { ...text, ...this.visible };
    this.texts.push(sql);
    return sql;
  }

  span(what: SqlText["form"], ends: readonly string[]): { readonly text: string; readonly offset: number } {
    const first = this.peek();
    for (let depth = 0; depth > 0 || !this.is(...ends); this.next()) {
      if (this.is("(", "[")) depth++;
      else if (this.is(")", "]") && --depth < 0) throw this.unexpected("mismatched parentheses");
      if (!this.is(";") && this.peek().type !== "end") continue;
      if (depth > 0) throw this.unexpected("mismatched parentheses");
      throw this.error("42601", `missing "${(ends[0] ?? "").toUpperCase()}" at end of SQL ${what}`, this.peek());
    }
    if (this.peek() === first)
      throw this.unexpected(what === "statement" ? "missing SQL statement" : `missing ${what}`);
    return { text: this.source.slice(first.from, this.last.to), offset: first.from };
  }

  expressions(...ends: readonly string[]): readonly SqlText[] {
    const list: SqlText[] = [];
    do list.push(this.expression(...ends, ","));
    while (this.skip(","));
    return list;
  }

  /** A query, or EXECUTE with its parameters, up to `end`. */
  query(end: string): Query {
    if (!this.skip("execute")) return { type: "static", sql: this.statement(end) };
    const command = this.expression(end, "using");
    return { type: "dynamic", command, using: this.skip("using") ? this.expressions(end) : [] };
  }

  // Targets

  names(): readonly string[] {
    const names = [this.name()];
    while (this.is(".") && isName(this.peek(1))) {
      this.next();
      names.push(this.name());
    }
    return names;
  }

  variable(): { readonly variable: Variable; readonly rest: readonly string[] } {
    const first = this.peek();
    const names = this.names();
    const found = findVariable(this.visible, names);
    if (found === undefined) throw this.error("42601", `"${names.join(".")}" is not a known variable`, first);
    return found;
  }

  target(allowsSubscripts = false): Target {
    const first = this.peek();
    const { variable, rest } = this.variable();
    if (variable.isConstant === true)
      throw this.error("22005", `variable "${variable.name}" is declared CONSTANT`, first);
    if (rest.length <= 1 && !(allowsSubscripts && this.is("["))) return { variable, field: rest[0] };
    const fields = rest.map((name) => `."${name.replaceAll('"', '""')}"`).join("");
    const text = fields + (allowsSubscripts && this.is("[") ? this.span("expression", [":=", "="]).text : "");
    return { variable, path: { form: "expression", text, offset: first.from, ...this.visible } };
  }

  targets(): readonly Target[] {
    const targets = [this.target()];
    while (this.skip(",")) targets.push(this.target());
    return targets;
  }

  /** After the keyword INTO. */
  into(): Into {
    const isStrict = this.skip("strict");
    return { targets: this.targets(), isStrict };
  }

  // Declarations

  *declarations(): Parsing<readonly Variable[]> {
    const declared: Variable[] = [];
    while (!this.is("begin")) {
      if (this.endsPiece()) yield 0;
      if (this.skip("declare")) continue;
      if (this.is("<<")) throw this.error("42601", "block label must be placed before DECLARE, not after", this.peek());
      const first = this.peek();
      const name = this.name();
      if (this.#scope.names.has(name)) throw this.unexpected("duplicate declaration", first);
      if (this.skip("alias")) this.#aliasFor(name);
      else declared.push(this.is("cursor", "scroll", "no") ? yield* this.#cursor(first) : this.#variable(first));
      this.expect(";");
    }
    return declared;
  }

  #aliasFor(name: string): void {
    this.expect("for");
    const first = this.peek();
    const names = this.names();
    const found = findVariable(this.visible, names, () => false);
    if (found === undefined) throw this.error("42704", `variable "${names.join(".")}" does not exist`, first);
    this.alias(name, found.variable);
  }

  #variable({ value: name, line }: Token): Variable {
    const isConstant = this.skip("constant");
    const type = this.#type(";", "collate", "not", "=", ":=", "default");
    const collation = this.skip("collate") ? this.names() : undefined;
    const not = this.peek();
    const isNotNull = this.skip("not");
    if (isNotNull) this.expect("null");
    const initial = this.skip("=", ":=", "default") ? this.expression(";") : undefined;
    if (isNotNull && initial === undefined)
      throw this.error("22004", `variable "${name}" must have a default value, since it's declared NOT NULL`, not);
    return this.declare({ name, type, collation, isConstant, isNotNull, default: initial }, line);
  }

  #type(...ends: readonly string[]): DeclaredType {
    if (this.is(...ends)) throw this.unexpected("missing data type declaration");
    let distance = 1;
    while (isOneOf(this.peek(distance), ["."])) distance += 2;
    if (!isOneOf(this.peek(distance), ["%"])) return { type: "name", ...this.span("expression", ends) };
    const names = this.names();
    this.next();
    return { type: this.expect("type", "rowtype") === "type" ? "%type" : "%rowtype", names, scope: this.visible };
  }

  scroll(): Scroll {
    if (!this.skip("no")) return this.skip("scroll") ? "scroll" : undefined;
    this.expect("scroll");
    return "no-scroll";
  }

  *#cursor({ value: name, line }: Token): Parsing<Variable> {
    const scroll = this.scroll();
    this.expect("cursor");
    const cursor = yield* this.inScope(name, this.#cursorQuery(scroll));
    return this.declare({ name, type: { type: "builtin", name: "refcursor" }, cursor }, line);
  }

  *#cursorQuery(scroll: Scroll): Parsing<NonNullable<Variable["cursor"]>> {
    const parameters: Variable[] = [];
    if (this.skip("(")) {
      do {
        if (this.endsPiece()) yield 0;
        parameters.push(this.declare({ name: this.name(), type: this.#type(")", ",") }));
      } while (this.expect(",", ")") === ",");
    }
    this.expect("for", "is");
    return { query: this.statement(";"), parameters, scroll };
  }

  /** The arguments of a bound cursor, in the order of its parameters. */
  cursorArguments({ name, cursor }: Variable): readonly SqlText[] {
    const parameters = cursor?.parameters ?? [];
    const fail = (message: string, token: Token = this.peek()): SqlError => this.error("42601", message, token);
    if (this.is("(") !== parameters.length > 0)
      throw fail(`cursor "${name}" has ${this.is("(") ? "no " : ""}arguments`);
    if (!this.skip("(")) return [];
    const args: SqlText[] = [];
    const positions = new Map(parameters.map((parameter, i) => [parameter.name, i] as const).reverse());
    for (const i of parameters.keys()) {
      const first = this.peek();
      const isNamed = isName(first) && isOneOf(this.peek(1), [":=", "=>"]);
      const at = isNamed ? (positions.get(first.value) ?? -1) : i;
      if (at < 0) throw fail(`cursor "${name}" has no argument named "${first.value}"`);
      if (args[at] !== undefined)
        throw fail(`value for parameter "${parameters[at]?.name}" of cursor "${name}" specified more than once`);
      if (isNamed) {
        this.next();
        this.next();
      }
      args[at] = this.expression(")", ",");
      const isLast = i === parameters.length - 1;
      if (this.is(")") !== isLast) throw fail(`${isLast ? "too many" : "not enough"} arguments for cursor "${name}"`);
      this.next();
    }
    return args;
  }
}
