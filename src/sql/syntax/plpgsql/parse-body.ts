/**
 * Parses the body of a PL/pgSQL routine. Errors have positions in the body.
 * Source  PostgreSQL 15, chapter 43 of its documentation; src/pl/plpgsql/src/pl_gram.y for the messages.
 * Leaves  the embedded SQL to `sql-text.ts`, and types to the first call.
 */
import { notSupported, SqlError } from "../../sql-error.ts";
import { tooDeep } from "../parse-statement.ts";
import { isSqlState, statesOfCondition } from "./conditions.ts";
import { type Parsing, Reader } from "./reader.ts";
import { isName, isOneOf, type Token } from "./tokens.ts";
import {
  type Block,
  type Body,
  type Branch,
  type FetchDirection,
  findVariable,
  type Handler,
  type Into,
  type LoopKind,
  type SqlText,
  type Statement,
  triggerVariables,
  type Variable,
} from "./tree.ts";

export interface BodyHeader {
  readonly name: string;
  /** The names of all parameters, empty for those without one. */
  readonly parameters: readonly string[];
  /** What RETURN takes. `outputs`: nothing, because the routine has output parameters. */
  readonly result: "value" | "void" | "procedure" | "outputs" | "trigger" | "event";
  readonly returnsSet: boolean;
}

/** One statement is scanned without a pause, at about 0.1 s per million characters. */
const BODY_LENGTH_MAX = 2 * 1024 * 1024;
/** Each level of nesting takes stack frames at run time, in each level of a recursion. */
const DEPTH_MAX = 100;

const levels = ["exception", "warning", "notice", "info", "log", "debug"];
const raiseOptions = ["errcode", "message", "detail", "hint", "column", "constraint", "datatype", "table", "schema"];
const currentItems = ["row_count", "pg_context"];
const stackedItems = [
  ...["returned_sqlstate", "message_text", "pg_exception_detail", "pg_exception_hint", "pg_exception_context"],
  ...["column_name", "constraint_name", "pg_datatype_name", "table_name", "schema_name", "pg_context"],
];

export function* parseBody(source: string, header: BodyHeader): Parsing<Body> {
  checkBodyLength(source.length);
  const parser = new Parser(source, header);
  try {
    return yield* parser.body();
  } catch (error) {
    if (!(error instanceof SqlError) || error.position !== undefined) throw error;
    throw error.with({ where: compilationContext(header.name, parser.last.line) });
  }
}

/** A body is parsed on the main thread. Fails with 54000. */
export function checkBodyLength(length: number): void {
  if (length > BODY_LENGTH_MAX)
    throw new SqlError("54000", `the body of a routine can have at most ${BODY_LENGTH_MAX} characters`);
}

export const compilationContext = (name: string, line: number): string =>
  `compilation of PL/pgSQL function "${name}" near line ${line}`;

type WithoutLine<T> = T extends unknown ? Omit<T, "line"> : never;
type Parsed = WithoutLine<Statement>;

class Parser extends Reader {
  readonly #header: BodyHeader;
  /** The enclosing blocks and loops, outermost first. */
  readonly #labels: { readonly label: string | undefined; readonly isLoop: boolean }[] = [];
  #depth = 0;

  constructor(source: string, header: BodyHeader) {
    super(source);
    this.#header = header;
  }

  *body(): Parsing<Body> {
    const conflicts = this.#options();
    const block = yield* this.inScope(this.#header.name, this.#outermost());
    this.skip(";");
    if (this.peek().type !== "end") throw this.unexpected();
    return { block, variables: this.variables, texts: this.texts, conflicts };
  }

  *#outermost(): Parsing<Block> {
    const { name, parameters, result } = this.#header;
    for (const [index, parameter] of parameters.entries()) {
      const position = `$${index + 1}`;
      const type = { type: "parameter", index } as const;
      this.alias(position, this.declare({ name: parameter === "" ? position : parameter, type }));
    }
    this.declareBuiltin("found", "bool");
    const resultType = { type: "parameter", index: -1 } as const;
    for (const [variable, type] of result === "trigger" ? triggerVariables : [])
      this.declare({ name: variable, type: type === undefined ? resultType : { type: "builtin", name: type } });
    for (const variable of result === "event" ? ["tg_event", "tg_tag"] : []) this.declareBuiltin(variable, "text");
    if (result === "value") this.declare({ name: "$0", type: resultType });
    this.#labels.push({ label: name, isLoop: false });
    const label = this.#label();
    return yield* this.#labeled(label, false, this.#block(label));
  }

  #options(): Body["conflicts"] {
    let conflicts: Body["conflicts"];
    while (this.skip("#")) {
      const option = this.expect("variable_conflict", "print_strict_params");
      if (option === "print_strict_params" && !this.skip("off")) throw notSupported("#print_strict_params");
      if (option === "variable_conflict")
        conflicts = this.expect("error", "use_variable", "use_column") as Body["conflicts"]; // one of these
    }
    return conflicts;
  }

  #label(): string | undefined {
    if (!this.skip("<<")) return undefined;
    const label = this.name();
    this.expect(">>");
    return label;
  }

  #endLabel(label: string | undefined): void {
    const token = this.peek();
    if (!isName(token) || this.name() === label) return;
    const problem = label === undefined ? "specified for unlabeled block" : `differs from block's label "${label}"`;
    throw this.error("42601", `end label "${token.value}" ${problem}`, token);
  }

  *#labeled<T>(label: string | undefined, isLoop: boolean, parse: Parsing<T>): Parsing<T> {
    this.#labels.push({ label, isLoop });
    const result = yield* this.inScope(label, parse);
    this.#labels.pop();
    return result;
  }

  *#block(label: string | undefined): Parsing<Block> {
    const variables = this.skip("declare") ? yield* this.declarations() : [];
    this.expect("begin");
    const block = { type: "block", line: this.last.line, label, variables, body: yield* this.#list() } as const;
    const exceptions = this.skip("exception") ? { exceptions: yield* this.#exceptions() } : {};
    this.expect("end");
    this.#endLabel(label);
    return { ...block, ...exceptions };
  }

  *#exceptions(): Parsing<NonNullable<Block["exceptions"]>> {
    const [state, message] = [
      this.declareBuiltin("sqlstate", "text", true),
      this.declareBuiltin("sqlerrm", "text", true),
    ];
    const handlers: Handler[] = [];
    do {
      this.expect("when");
      const conditions: string[] = [];
      do conditions.push(...(this.skip("others") ? ["others"] : this.#condition().states));
      while (this.skip("or"));
      this.expect("then");
      handlers.push({ conditions, body: yield* this.#list() });
    } while (this.is("when"));
    return { handlers, state, message };
  }

  #condition(): { readonly name: string; readonly states: readonly string[] } {
    if (this.skip("sqlstate")) {
      const token = this.peek();
      const state = this.string();
      if (!isSqlState(state)) throw this.unexpected("invalid SQLSTATE code", token);
      return { name: state, states: [state] };
    }
    const name = this.name();
    const states = statesOfCondition(name);
    if (states.length === 0) throw new SqlError("42704", `unrecognized exception condition "${name}"`);
    return { name, states };
  }

  #startsAssignment(): boolean {
    return isName(this.peek()) && isOneOf(this.peek(1), [":=", "=", "[", "."]);
  }

  *#list(): Parsing<readonly Statement[]> {
    if (++this.#depth > DEPTH_MAX) throw tooDeep();
    const list: Statement[] = [];
    if (this.endsPiece()) yield 0; // a branch may be empty
    while (!this.is("end", "else", "elsif", "elseif", "when", "exception") || this.#startsAssignment()) {
      if (this.skip("null")) this.expect(";");
      else list.push(yield* this.#statement());
      if (this.endsPiece()) yield 0;
    }
    this.#depth--;
    return list;
  }

  *#statement(): Parsing<Statement> {
    const label = this.#label();
    const { line } = this.peek();
    const isAssignment = label === undefined && this.#startsAssignment();
    let parsed: Parsed;
    if (isAssignment) parsed = this.#assignment();
    else if (this.is("declare", "begin")) parsed = yield* this.#labeled(label, false, this.#block(label));
    else if (this.is("loop", "while", "for", "foreach")) parsed = yield* this.#labeled(label, true, this.#loop(label));
    else if (label === undefined && isName(this.peek())) parsed = yield* this.#command(this.next());
    else throw this.unexpected();
    this.expect(";");
    return { line, ...parsed };
  }

  *#command(first: Token): Parsing<Parsed> {
    const keyword = first.type === "word" ? first.value : "";
    switch (keyword) {
      case "if":
        return yield* this.#if();
      case "case":
        return yield* this.inScope(undefined, this.#case());
      case "exit":
      case "continue":
        return this.#exit(keyword, first);
      case "return":
        return this.#return(first);
      case "raise":
        return this.#raise();
      case "assert": {
        const condition = this.expression(";", ",");
        return { type: "assert", condition, message: this.skip(",") ? this.expression(";") : undefined };
      }
      case "perform": {
        this.span("statement", [";"]);
        const text = `SELECT${this.source.slice(first.to, this.last.to)}`;
        return { type: "perform", sql: this.register({ form: "statement", text, offset: first.from + 1 }) };
      }
      case "call":
      case "do":
        return { type: "call", sql: this.#sql(first).sql };
      case "execute":
        return this.#execute();
      case "get":
        return this.#diagnostics(first);
      case "open":
        return this.#open();
      case "fetch":
      case "move":
        return this.#fetch(keyword === "move", first);
      case "close":
        return { type: "close", cursor: this.variable().variable };
      case "commit":
      case "rollback": {
        const hasChain = this.skip("and");
        const isChained = hasChain && !this.skip("no");
        if (hasChain) this.expect("chain");
        return { type: keyword, isChained };
      }
      default: {
        const { sql, into } = this.#sql(first);
        return { type: "sql", query: { type: "static", sql }, into };
      }
    }
  }

  #assignment(): Parsed {
    const { from } = this.peek();
    const target = this.target(true);
    this.expect(":=", "=");
    const span = this.span("expression", [";"]);
    const value = this.register({ ...span, form: "expression", lead: this.source.slice(from, span.offset) });
    return { type: "assign", target, value };
  }

  /** An SQL statement. Its INTO clause is replaced with spaces, so that positions remain valid. */
  #sql(first: Token): { readonly sql: SqlText; readonly into: Into | undefined } {
    let [into, text, from]: [Into | undefined, string, number] = [undefined, "", first.from];
    // Semicolons also occur in the parentheses of CREATE RULE, and in BEGIN ATOMIC … END.
    for (let depth = 0, atomicDepth = 0; !this.is(";") || depth > 0 || atomicDepth > 0;) {
      if (this.peek().type === "end") throw this.unexpected("unexpected end of function definition");
      const [previous, token] = [this.last, this.next()];
      if (isOneOf(token, ["(", ")"])) depth += token.value === "(" ? 1 : -1;
      if (isOneOf(previous, ["begin"]) && isOneOf(token, ["atomic"])) atomicDepth++;
      if (atomicDepth > 0 && isOneOf(token, ["case", "end"])) atomicDepth += token.value === "case" ? 1 : -1;
      if (!isOneOf(token, ["into"]) || isOneOf(previous, ["insert", "merge", "as", "."])) continue;
      if (into !== undefined) throw this.unexpected("INTO specified more than once", token);
      into = this.into();
      text = this.source.slice(from, token.from) + " ".repeat(this.peek().from - token.from);
      from = this.peek().from;
    }
    text = (text + this.source.slice(from, this.peek().from)).trimEnd();
    return { sql: this.register({ form: "statement", text, offset: first.from }), into };
  }

  #execute(): Parsed {
    const command = this.expression(";", "into", "using");
    let [into, using]: [Into | undefined, readonly SqlText[] | undefined] = [undefined, undefined];
    for (;;) {
      if (into === undefined && this.skip("into")) into = this.into();
      else if (using === undefined && this.skip("using")) using = this.expressions(";", "into");
      else return { type: "sql", query: { type: "dynamic", command, using: using ?? [] }, into };
    }
  }

  *#branch(when: SqlText): Parsing<Branch> {
    this.expect("then");
    return { when, body: yield* this.#list() };
  }

  *#if(): Parsing<Parsed> {
    const branches: Branch[] = [];
    do branches.push(yield* this.#branch(this.expression("then")));
    while (this.skip("elsif", "elseif"));
    const otherwise = this.skip("else") ? yield* this.#list() : [];
    this.expect("end");
    this.expect("if");
    return { type: "if", branches, otherwise };
  }

  *#case(): Parsing<Parsed> {
    const value = this.is("when") ? undefined : this.expression("when");
    const subject = value && { value, variable: this.declareBuiltin("CASE", "record") };
    const branches: Branch[] = [];
    do {
      this.expect("when");
      const { text, offset } = this.span("expression", ["then"]);
      const [before, after] = subject === undefined ? ["", ""] : ['"CASE".f1 IN (', ")"];
      const when = { form: "expression", text: before + text + after, offset: offset - before.length } as const;
      branches.push(yield* this.#branch(this.register(when)));
    } while (this.is("when"));
    const otherwise = this.skip("else") ? yield* this.#list() : undefined;
    this.expect("end");
    this.expect("case");
    return { type: "case", subject, branches, otherwise };
  }

  // Loops

  *#loop(label: string | undefined): Parsing<Parsed> {
    const kind = this.#loopKind();
    this.expect("loop");
    const body = yield* this.#list();
    this.expect("end");
    this.expect("loop");
    this.#endLabel(label);
    return { type: "loop", label, kind, body };
  }

  #loopKind(): LoopKind {
    if (this.skip("while")) return { type: "while", condition: this.expression("loop") };
    if (this.skip("for")) return this.#for();
    if (!this.skip("foreach")) return { type: "plain" };
    const targets = this.targets();
    if (this.is("slice") && !/^\d+$/.test(this.peek(1).value)) throw this.unexpected("syntax error", this.peek(1));
    const slice = this.skip("slice") ? Number(this.next().value) : 0;
    this.expect("in");
    this.expect("array");
    return { type: "array", targets, slice, array: this.expression("loop") };
  }

  #for(): LoopKind {
    const first = this.peek();
    const isSingle = isName(first) && isOneOf(this.peek(1), ["in"]);
    const isRange = this.#hasRange();
    const next = this.peek(2);
    const cursor = isSingle && isName(next) ? findVariable(this.visible, [next.value])?.variable : undefined;
    if (isRange && !isSingle) throw this.error("42601", "integer FOR loop must have only one target variable", first);
    if (isRange || cursor?.cursor !== undefined) {
      const name = this.name();
      this.expect("in");
      if (isRange || cursor === undefined) return this.#integers(name);
      this.next();
      const args = this.cursorArguments(cursor);
      return { type: "cursor", cursor, args, record: this.declareBuiltin(name, "record") };
    }
    if (cursor !== undefined && isOneOf(this.peek(3), ["loop"]))
      throw this.error("42601", "cursor FOR loop must use a bound cursor variable", next);
    if (isSingle && findVariable(this.visible, [first.value]) === undefined) {
      const message = "loop variable of loop over rows must be a record variable or list of scalar variables";
      throw this.error("42601", message, first);
    }
    const targets = this.targets();
    this.expect("in");
    if (this.is("reverse")) throw this.error("42601", "cannot specify REVERSE in query FOR loop", this.peek());
    return { type: "query", targets, query: this.query("loop") };
  }

  /** `..` is no token of SQL, so it identifies a loop over integers. */
  #hasRange(): boolean {
    for (let distance = 0; ; distance++) {
      const token = this.peek(distance);
      if (token.type === "end" || isOneOf(token, ["..", "loop", ";"])) return token.value === "..";
    }
  }

  #integers(name: string): LoopKind {
    const isReverse = this.skip("reverse");
    const from = this.expression("..");
    this.next();
    const to = this.expression("loop", "by");
    const step = this.skip("by") ? this.expression("loop") : undefined;
    return { type: "integers", isReverse, from, to, step, variable: this.declareBuiltin(name, "int4") };
  }

  #exit(type: "exit" | "continue", first: Token): Parsed {
    const token = this.peek();
    const label = this.is("when", ";") ? undefined : this.name();
    const found = this.#labels.findLast((it) => (label === undefined ? it.isLoop : it.label === label));
    if (label === undefined && found === undefined) {
      const message = `${type.toUpperCase()} cannot be used outside a loop${type === "exit" ? ", unless it has a label" : ""}`;
      throw this.error("42601", message, first);
    }
    if (found === undefined)
      throw this.error(
        "42601",
        `there is no label "${label}" attached to any block or loop enclosing this statement`,
        token,
      );
    if (type === "continue" && !found.isLoop)
      throw this.error("42601", `block label "${label}" cannot be used in CONTINUE`, token);
    return { type, label, when: this.skip("when") ? this.expression(";") : undefined };
  }

  // Results and messages

  #return(first: Token): Parsed {
    const { result, returnsSet } = this.#header;
    const isVariable = findVariable(this.visible, [this.peek().value]) !== undefined;
    const form = isVariable && !returnsSet ? undefined : this.accept("next", "query");
    if (form !== undefined && !returnsSet)
      throw this.error("42804", `cannot use RETURN ${form.toUpperCase()} in a non-SETOF function`, first);
    if (form === "query") return { type: "return-query", query: this.query(";") };
    const type = form === undefined ? "return" : "return-next";
    const place = returnsSet && form === undefined ? "function returning set" : withoutValue[result];
    if (place === undefined) return { type, value: this.expression(";") };
    if (this.is(";")) return { type, value: undefined };
    const message = `RETURN ${form === undefined ? "" : "NEXT "}cannot have a parameter in ${place}`;
    const hint = returnsSet && form === undefined ? "Use RETURN NEXT or RETURN QUERY." : undefined;
    throw this.error(result === "procedure" ? "42601" : "42804", message, this.peek(), hint);
  }

  #raise(): Parsed {
    const isBare = this.is(";");
    const level = this.accept(...levels) ?? "exception";
    if (!isBare && this.is(";")) throw this.unexpected();
    const format = this.peek().type === "string" ? this.string() : undefined;
    const named = format === undefined && !this.is("using", ";") ? this.#condition() : undefined;
    const args = format !== undefined && this.skip(",") ? this.expressions(";", "using") : [];
    const options: (readonly [string, SqlText])[] = [];
    if (this.skip("using")) {
      do {
        const option = this.accept(...raiseOptions);
        if (option === undefined) throw this.unexpected("unrecognized RAISE statement option");
        if (!this.skip("=", ":=")) throw this.unexpected('syntax error, expected "="');
        options.push([option, this.expression(";", ",")]);
      } while (this.skip(","));
    }
    const count = format?.replaceAll("%%", "").match(/%/g)?.length ?? 0;
    if (count !== args.length && this.is(";"))
      throw new SqlError("42601", `too ${count < args.length ? "many" : "few"} parameters specified for RAISE`);
    const condition = named && { name: named.name, state: named.states[0] ?? "" };
    return { type: "raise", level, condition, format, args, options };
  }

  #diagnostics(first: Token): Parsed {
    const isStacked = this.accept("current", "stacked") === "stacked";
    this.expect("diagnostics");
    const items: [ReturnType<Reader["target"]>, string][] = [];
    do {
      const target = this.target();
      this.expect("=", ":=");
      const item = this.accept(...currentItems, ...stackedItems);
      if (item === undefined) throw this.unexpected("unrecognized GET DIAGNOSTICS item");
      if (!(isStacked ? stackedItems : currentItems).includes(item)) {
        const command = `GET ${isStacked ? "STACKED" : "CURRENT"} DIAGNOSTICS`;
        throw this.error("42601", `diagnostics item ${item.toUpperCase()} is not allowed in ${command}`, first);
      }
      items.push([target, item]);
    } while (this.skip(","));
    return { type: "diagnostics", isStacked, items };
  }

  // Cursors

  #open(): Parsed {
    const cursor: Variable = this.variable().variable;
    if (cursor.cursor !== undefined) {
      const { query: sql, scroll } = cursor.cursor;
      return { type: "open", cursor, query: { type: "static", sql }, scroll, args: this.cursorArguments(cursor) };
    }
    const scroll = this.scroll();
    if (!this.skip("for")) throw this.unexpected('syntax error, expected "FOR"');
    return { type: "open", cursor, query: this.query(";"), scroll, args: [] };
  }

  #fetch(isMove: boolean, first: Token): Parsed {
    const { isMany, ...direction } = this.#direction();
    this.skip("from", "in");
    const cursor = this.variable().variable;
    if (isMove) return { type: "fetch", cursor, targets: [], ...direction };
    this.expect("into");
    if (isMany) throw this.error("0A000", "FETCH statement cannot return multiple rows", first);
    return { type: "fetch", cursor, targets: this.targets(), ...direction };
  }

  #direction(): FetchDirection & { readonly isMany: boolean } {
    const isCursor = isOneOf(this.peek(1), ["into", ";"]) || this.is("from", "in");
    const keyword = isCursor ? "next" : this.accept("next", "prior", "first", "last", "absolute", "relative");
    if (keyword === "absolute" || keyword === "relative")
      return { direction: keyword, count: this.expression("from", "in"), isMany: false };
    if (keyword === "first" || keyword === "last")
      return { direction: "absolute", count: keyword === "first" ? 1 : -1, isMany: false };
    const isBackward = keyword === undefined ? this.accept("forward", "backward") === "backward" : keyword === "prior";
    const direction = isBackward ? "backward" : "forward";
    if (keyword !== undefined || this.is("from", "in")) return { direction, count: 1, isMany: false };
    return {
      direction,
      count: this.skip("all") ? Number.POSITIVE_INFINITY : this.expression("from", "in"),
      isMany: true,
    };
  }
}

const withoutValue: Readonly<Partial<Record<BodyHeader["result"], string>>> = {
  void: "function returning void",
  event: "function returning void",
  procedure: "a procedure",
  outputs: "function with OUT parameters",
};
