/** Splits a psql script into statements, as far as the regression suite needs: quoting, variables and COPY data. */

export type ScriptStep = ScriptStatement | { readonly type: "reconnect" };

export interface ScriptStatement {
  readonly type: "statement";
  readonly sql: string;
  /** From 1. */
  readonly line: number;
  readonly copyData?: string;
  /** `\gset`: the caller stores the result's columns in variables with this prefix. */
  readonly variablePrefix?: string;
}

const QUOTED = /[eE]'(?:[^'\\]|\\[\s\S]|''|'\s*\n\s*')*'|'(?:[^']|'')*'|"[^"]*"|(\$(?:[A-Za-z_]\w*)?\$)[\s\S]*?\1/y;
const WORD = /[A-Za-z_][\w$]*/y;
const VARIABLE = /:(?:'(\w+)'|"(\w+)"|(\w+))/y;
const ROUTINE = /^create\s+(or\s+replace\s+)?(function|procedure)\b/i;
const COPY_IN = /(^|;\s*)copy\b[^;]*\bfrom\s+stdin/i;

export class PsqlScript {
  readonly #text: string;
  readonly #variables: Map<string, string>;
  #at = 0;
  #sql = "";
  #line = 1;
  /** `#line` is the line of this offset. */
  #lineOffset = 0;
  #parentheses = 0;
  /** Open BEGIN and CASE keywords in the body of a routine, where a semicolon does not end the statement. */
  #blocks = 0;

  /** `\set` writes to `variables`, and so may the caller between two steps. */
  constructor(text: string, variables: Map<string, string>) {
    this.#text = text;
    this.#variables = variables;
  }

  *steps(): Generator<ScriptStep, void> {
    while (this.#at < this.#text.length) {
      const step = this.#readToken();
      if (step !== undefined) yield step;
    }
    if (this.#sql !== "") yield this.#endStatement();
  }

  #readToken(): ScriptStep | undefined {
    if (this.#match(/--.*/y) !== undefined) return undefined;
    if (this.#text.startsWith("/*", this.#at)) this.#skipComment();
    else if (this.#match(/\\;/y) !== undefined) this.#append(";");
    else if (this.#text[this.#at] === "\\") return this.#command(this.#match(/.*/y)?.[0].slice(1).trim() ?? "");
    else if (this.#parentheses + this.#blocks === 0 && this.#match(/;/y) !== undefined) {
      return this.#sql === "" ? undefined : this.#endStatement();
    } else this.#append(this.#match(QUOTED)?.[0] ?? this.#word() ?? this.#variable() ?? this.#symbol());
    return undefined;
  }

  #match(pattern: RegExp): RegExpExecArray | undefined {
    pattern.lastIndex = this.#at;
    const match = pattern.exec(this.#text) ?? undefined;
    if (match !== undefined) this.#at = pattern.lastIndex;
    return match;
  }

  #append(token: string): void {
    if (this.#sql === "" && token.trim() === "") return;
    if (this.#sql === "") this.#countLines();
    this.#sql += token;
  }

  #countLines(): void {
    for (; this.#lineOffset < this.#at; this.#lineOffset++) if (this.#text[this.#lineOffset] === "\n") this.#line++;
  }

  #skipComment(): void {
    let depth = 0;
    do depth += this.#match(/\/\*|\*\/|$/g)?.[0] === "/*" ? 1 : -1;
    while (depth > 0);
    this.#append(" ");
  }

  #word(): string | undefined {
    const word = this.#match(WORD)?.[0];
    if (word === undefined || this.#parentheses > 0 || !ROUTINE.test(this.#sql)) return word;
    const keyword = word.toLowerCase();
    if (keyword === "begin" || (keyword === "case" && this.#blocks > 0)) this.#blocks++;
    else if (keyword === "end" && this.#blocks > 0) this.#blocks--;
    return word;
  }

  #variable(): string | undefined {
    const [token, literal, identifier, plain] = this.#match(VARIABLE) ?? [];
    const value = this.#variables.get(literal ?? identifier ?? plain ?? "");
    if (value === undefined) return token;
    if (literal !== undefined) return `'${value.replaceAll("'", "''")}'`;
    return identifier === undefined ? value : `"${value}"`;
  }

  #symbol(): string {
    const symbol = this.#match(/::|[\s\S]/y)?.[0] ?? "";
    if (symbol === "(") this.#parentheses++;
    else if (symbol === ")" && this.#parentheses > 0) this.#parentheses--;
    return symbol;
  }

  /** Commands that only affect psql's output are dropped. */
  #command(command: string): ScriptStep | undefined {
    const [name = "", argument = ""] = command.split(/\s+/);
    if (/^(g|gx|gset|gexec|gdesc|crosstabview)$/.test(name) && this.#sql !== "") {
      return { ...this.#endStatement(), ...(name === "gset" ? { variablePrefix: argument } : {}) };
    }
    if (name === "c" || name === "connect") return { type: "reconnect" };
    if (name === "set") {
      const parts = [...command.matchAll(/'((?:[^']|'')*)'|:(\w+)|(\S+)/g)].slice(2);
      const values = parts.map(
        ([, quoted, variable, word]) => quoted?.replaceAll("''", "'") ?? word ?? this.#variables.get(variable ?? ""),
      );
      this.#variables.set(argument, values.join(""));
    }
    if (!COPY_IN.test(command)) return undefined;
    this.#append(command);
    return this.#endStatement();
  }

  #endStatement(): ScriptStatement {
    const statement = { type: "statement", sql: this.#sql.trim(), line: this.#line } as const;
    [this.#sql, this.#parentheses, this.#blocks] = ["", 0, 0];
    if (!COPY_IN.test(statement.sql)) return statement;
    return { ...statement, copyData: this.#match(/.*\n([\s\S]*?)(?:^\\\.$|(?![\s\S]))/my)?.[1] ?? "" };
  }
}
