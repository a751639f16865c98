/**
 * The parse tree of a PL/pgSQL body. Variables are resolved to numbered slots. SQL remains text, together with the
 * names that are visible to it.
 */

export interface Variable {
  readonly name: string;
  readonly slot: number;
  readonly line: number;
  readonly type: DeclaredType;
  readonly collation?: readonly string[] | undefined;
  readonly isConstant?: boolean;
  readonly isNotNull?: boolean;
  readonly default?: SqlText | undefined;
  /** Set for a bound cursor. */
  readonly cursor?: { readonly query: SqlText; readonly parameters: readonly Variable[]; readonly scroll: Scroll };
}

export type Scroll = "scroll" | "no-scroll" | undefined;

export type DeclaredType =
  | { readonly type: "builtin"; readonly name: string }
  /** The actual type of a parameter, or with index −1 that of the result. */
  | { readonly type: "parameter"; readonly index: number }
  /** `offset`: where the declaration has it. */
  | { readonly type: "name"; readonly text: string; readonly offset: number }
  | { readonly type: "%type" | "%rowtype"; readonly names: readonly string[]; readonly scope: Visible };

/** The variables of one block or loop. `order` counts all declarations of the body. */
export interface Scope {
  readonly label: string | undefined;
  readonly names: Map<string, { readonly variable: Variable; readonly order: number }>;
  readonly parent: Scope | undefined;
}

/** The names at one point of the body: those of the scope and its ancestors that were declared before it. */
export interface Visible {
  readonly scope: Scope;
  readonly order: number;
}

export interface SqlText extends Visible {
  readonly form: "expression" | "statement";
  readonly text: string;
  /** Its start in the body, in UTF-16 code units. */
  readonly offset: number;
  /** The left side of an assignment, which messages show too. */
  readonly lead?: string;
}

/** A variable, or a part of it: `field` for `r.a`, and `path` for anything else, such as `[1].a`. */
export interface Target {
  readonly variable: Variable;
  readonly field?: string | undefined;
  readonly path?: SqlText | undefined;
}

export interface Into {
  readonly targets: readonly Target[];
  readonly isStrict: boolean;
}

export type Query =
  | { readonly type: "static"; readonly sql: SqlText }
  | { readonly type: "dynamic"; readonly command: SqlText; readonly using: readonly SqlText[] };

export interface Branch {
  readonly when: SqlText;
  readonly body: readonly Statement[];
}

export interface Handler {
  /** SQLSTATEs, or `others`. */
  readonly conditions: readonly string[];
  readonly body: readonly Statement[];
}

export interface Block {
  readonly type: "block";
  readonly line: number;
  readonly label: string | undefined;
  readonly variables: readonly Variable[];
  readonly body: readonly Statement[];
  readonly exceptions?: { readonly handlers: readonly Handler[]; readonly state: Variable; readonly message: Variable };
}

export type LoopKind =
  | { readonly type: "plain" }
  | { readonly type: "while"; readonly condition: SqlText }
  | {
      readonly type: "integers";
      readonly variable: Variable;
      readonly isReverse: boolean;
      readonly from: SqlText;
      readonly to: SqlText;
      readonly step: SqlText | undefined;
    }
  | { readonly type: "query"; readonly targets: readonly Target[]; readonly query: Query }
  | { readonly type: "cursor"; readonly record: Variable; readonly cursor: Variable; readonly args: readonly SqlText[] }
  | { readonly type: "array"; readonly targets: readonly Target[]; readonly slice: number; readonly array: SqlText };

export interface FetchDirection {
  readonly direction: "forward" | "backward" | "absolute" | "relative";
  readonly count: number | SqlText;
}

export type Statement =
  | Block
  | ({ readonly line: number } & (
      | { readonly type: "assign"; readonly target: Target; readonly value: SqlText }
      | { readonly type: "if"; readonly branches: readonly Branch[]; readonly otherwise: readonly Statement[] }
      | {
          readonly type: "case";
          /** The value of a simple CASE becomes the only field of a record, which the conditions refer to. */
          readonly subject: { readonly value: SqlText; readonly variable: Variable } | undefined;
          readonly branches: readonly Branch[];
          readonly otherwise: readonly Statement[] | undefined;
        }
      | {
          readonly type: "loop";
          readonly label: string | undefined;
          readonly kind: LoopKind;
          readonly body: readonly Statement[];
        }
      | { readonly type: "exit" | "continue"; readonly label: string | undefined; readonly when: SqlText | undefined }
      | { readonly type: "return" | "return-next"; readonly value: SqlText | undefined }
      | { readonly type: "return-query"; readonly query: Query }
      | {
          readonly type: "raise";
          readonly level: string;
          /** As written, and its SQLSTATE. */
          readonly condition: { readonly name: string; readonly state: string } | undefined;
          readonly format: string | undefined;
          readonly args: readonly SqlText[];
          readonly options: readonly (readonly [name: string, value: SqlText])[];
        }
      | { readonly type: "assert"; readonly condition: SqlText; readonly message: SqlText | undefined }
      | { readonly type: "sql"; readonly query: Query; readonly into: Into | undefined }
      | { readonly type: "perform" | "call"; readonly sql: SqlText }
      | {
          readonly type: "diagnostics";
          readonly isStacked: boolean;
          readonly items: readonly (readonly [target: Target, item: string])[];
        }
      | {
          readonly type: "open";
          readonly cursor: Variable;
          readonly query: Query;
          readonly args: readonly SqlText[];
          readonly scroll: Scroll;
        }
      /** MOVE has no targets. */
      | ({ readonly type: "fetch"; readonly cursor: Variable; readonly targets: readonly Target[] } & FetchDirection)
      | { readonly type: "close"; readonly cursor: Variable }
      | { readonly type: "commit" | "rollback"; readonly isChained: boolean }
    ));

export interface Body {
  readonly block: Block;
  /** By slot. The parameters come first, then FOUND, then `triggerVariables` in a trigger function. */
  readonly variables: readonly Variable[];
  /** All SQL, for the syntax check. */
  readonly texts: readonly SqlText[];
  /** undefined: as the setting `plpgsql.variable_conflict` says. */
  readonly conflicts: "error" | "use_variable" | "use_column" | undefined;
}

/** With their types. NEW and OLD have the result type. */
export const triggerVariables: readonly (readonly [name: string, type: string | undefined])[] = [
  ["new", undefined],
  ["old", undefined],
  ["tg_name", "name"],
  ["tg_when", "text"],
  ["tg_level", "text"],
  ["tg_op", "text"],
  ["tg_relid", "oid"],
  ["tg_relname", "name"],
  ["tg_table_name", "name"],
  ["tg_table_schema", "name"],
  ["tg_nargs", "int4"],
  ["tg_argv", "text[]"],
];

/**
 * Resolves `a`, `a.b` or `a.b.c` to a variable, and returns the names that remain. `hasFields` tells a record from a
 * scalar, which cannot be the start of a qualified name.
 */
export function findVariable(
  { scope, order }: Visible,
  names: readonly string[],
  hasFields: (variable: Variable) => boolean = () => true,
): { readonly variable: Variable; readonly rest: readonly string[] } | undefined {
  for (let at: Scope | undefined = scope; at !== undefined; at = at.parent) {
    for (const used of at.label === names[0] && names.length > 1 ? [1, 2] : [1]) {
      const entry = at.names.get(names[used - 1] ?? "");
      if (entry === undefined || entry.order >= order) continue;
      if (names.length === used || hasFields(entry.variable)) return { ...entry, rest: names.slice(used) };
    }
  }
  return undefined;
}
