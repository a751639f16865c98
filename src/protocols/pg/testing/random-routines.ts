/**
 * Generates PL/pgSQL functions and triggers over two tables, and the statements that call and fire them.
 *
 * Their outcome must not depend on the plan. So UPDATE and DELETE change one row by its key, queries that return
 * several rows are sorted, and an INSERT of several rows ignores duplicates. Everything ends: loops are bounded, a
 * function calls only earlier ones, and triggers do nothing beyond a depth.
 */
import type { Prng } from "../../../base/prng.ts";

const TABLES = ["t", "u"];
const FUNCTIONS = 4;
const TRIGGERS = 5;
const CONDITIONS = ["others", "division_by_zero", "integrity_constraint_violation", "raise_exception or no_data_found"];

interface Scope {
  /** Integer variables and fields, which can be read and assigned. */
  readonly names: readonly string[];
  /** The number of functions that it may call. */
  readonly functions: number;
  readonly isInLoop: boolean;
  readonly depth: number;
  /** A RETURN statement. */
  readonly leave: (value: string) => string;
}

export class RoutineGenerator {
  readonly #random: Prng;

  constructor(random: Prng) {
    this.#random = random;
  }

  schema(): readonly string[] {
    const tables = TABLES.flatMap((name) => [
      `create table ${name} (id int primary key, n int check (n <> 7)); create index on ${name} (n)`,
      `insert into ${name} select g, g * 2 from generate_series(0, 3) g`,
    ]);
    const functions = Array.from({ length: FUNCTIONS }, (_, i) => this.#function(i));
    const triggers = Array.from({ length: TRIGGERS }, (_, i) => this.#trigger(i));
    return [...tables, "create table log (what text)", ...functions, ...triggers];
  }

  /** Queries for everything that statements can change. */
  contents(): readonly string[] {
    return [
      "table log",
      ...TABLES.flatMap((name) => [`table ${name}`, `select * from ${name} where n in (0, 1, 2, 3)`]),
    ];
  }

  statement(): string {
    const random = this.#random;
    const scope = { names: [], functions: FUNCTIONS, isInLoop: false, depth: 0, leave: () => "return;" };
    return this.#oneOf(
      () => `select f${random.below(FUNCTIONS)}(${random.below(6)})`,
      () => `do $$ ${this.#body(scope, "")} $$`,
      () => `${this.#change(scope)} returning *`,
      () => this.#change(scope),
      () => (random.chance(0.8) ? this.#merge(scope) : this.#function(random.below(FUNCTIONS))),
      () => (random.chance(0.8) ? this.#change(scope) : this.#trigger(random.below(TRIGGERS))),
    );
  }

  #oneOf(...choices: readonly (() => string)[]): string {
    return this.#random.pick(choices)();
  }

  #function(number: number): string {
    const leave = (value: string): string => `return ${value};`;
    const body = this.#body({ names: ["x"], functions: number, isInLoop: false, depth: 0, leave }, "return a;");
    return `create or replace function f${number}(x int) returns int language plpgsql as $$ ${body} $$`;
  }

  #trigger(number: number): string {
    const random = this.#random;
    const [isRow, operation] = [random.chance(0.7), random.pick(["insert", "update", "update of n", "delete"])];
    const [timing, row] = [random.pick(["before", "after"]), operation === "delete" ? "old" : "new"];
    const leave = (): string => `return ${isRow && random.chance(0.8) ? row : "null"};`;
    const names = isRow ? [`${row}.n`] : [];
    const hasTable = timing === "after" && operation !== "update of n" && random.chance(0.4);
    const entry = `concat_ws(' ', tg_name, tg_op, old, new${hasTable ? ", (select sum(n) from changed)" : ""})`;
    const body = this.#body({ names, functions: 2, isInLoop: false, depth: 1, leave }, leave());
    return `create or replace function g${number}() returns trigger language plpgsql as $$ begin
        insert into log values (${entry}); if pg_trigger_depth() > 2 then return ${isRow ? row : "null"}; end if;
        ${body}; end $$;
      create or replace trigger g${number} ${timing} ${operation} on ${TABLES[number % TABLES.length]}
        ${hasTable ? `referencing ${row} table as changed` : ""} for each ${isRow ? "row" : "statement"}
        ${isRow && random.chance(0.3) ? `when (${row}.n > 2)` : ""} execute function g${number}()`;
  }

  #body(outer: Scope, end: string): string {
    const scope = { ...outer, names: [...outer.names, "a", "b"] };
    return `declare a int := ${this.#value(outer)}; b int := 1; r record; begin ${this.#steps(scope)} ${end} end`;
  }

  #steps(outer: Scope): string {
    const scope = { ...outer, depth: outer.depth + 1 };
    const count = this.#random.between(1, scope.depth === 1 ? 4 : 2);
    const step = (): string => (scope.depth < 3 && this.#random.chance(0.4) ? this.#control(scope) : this.#step(scope));
    return Array.from({ length: count }, step).join(" ");
  }

  #control(scope: Scope): string {
    const random = this.#random;
    const [steps, loop] = [(): string => this.#steps(scope), (): string => this.#steps({ ...scope, isInLoop: true })];
    const table = random.pick(TABLES);
    return this.#oneOf(
      () => `if ${this.#test(scope)} then ${steps()} elsif found then ${steps()} end if;`,
      () => `case ${this.#value(scope)} when 0, 1 then ${steps()} else ${steps()} end case;`,
      () => `for i in ${random.pick(["1..2", "reverse 3..0 by 2", "2..1"])} loop b := i; ${loop()} end loop;`,
      () => `for r in select * from ${table} order by id limit 2 loop b := r.n; ${loop()} end loop;`,
      () => `foreach b in array array[${this.#value(scope)}, 2] loop ${loop()} end loop;`,
      () => `begin ${steps()} exception when ${random.pick(CONDITIONS)} then raise notice '%', sqlstate; end;`,
      () => `begin ${steps()} raise 'undo'; exception when others then raise notice '%', sqlstate; ${steps()} end;`,
    );
  }

  #step(scope: Scope): string {
    const random = this.#random;
    const [name, table] = [random.pick(scope.names), random.pick(TABLES)];
    const jump = (): string => `${random.pick(["exit", "continue"])} when ${this.#test(scope)};`;
    return this.#oneOf(
      () => `${name} := ${this.#value(scope)};`,
      () => `${name} := ${this.#call(scope)};`,
      () => `raise notice '% % %', ${name}, ${this.#value(scope)}, found;`,
      () => `select n into ${random.pick(["", "", "strict"])} ${name} from ${table} where id = ${this.#key(scope)};`,
      () => `execute 'select count(*) from ${table} where n > $1' into ${name} using ${this.#value(scope)};`,
      () => `${this.#change(scope)}; get diagnostics b = row_count;`,
      () => `${random.chance(0.7) ? this.#change(scope) : this.#merge(scope)};`,
      () => (scope.isInLoop ? jump() : `if ${this.#test(scope)} then ${scope.leave(this.#value(scope))} end if;`),
    );
  }

  #change(scope: Scope): string {
    const table = this.#random.pick(TABLES);
    const row = (): string => `(${this.#key(scope)}, ${this.#value(scope)})`;
    return this.#oneOf(
      () => `insert into ${table} values ${row()}`,
      () => `insert into ${table} values ${row()}, ${row()} on conflict do nothing`,
      () => `insert into ${table} values ${row()} on conflict (id) do update set n = excluded.n + ${table}.n % 3`,
      () => `update ${table} set n = n % 5 + ${this.#value(scope)} where id = ${this.#key(scope)}`,
      () => `update ${table} set id = ${this.#key(scope)} where id = ${this.#key(scope)}`,
      () => `delete from ${table} where id = ${this.#key(scope)}`,
    );
  }

  #merge(scope: Scope): string {
    return `merge into ${this.#random.pick(TABLES)} using (select ${this.#key(scope)} as k) s on id = k
      when matched and n > 4 then delete when matched then update set n = n + 1 when not matched then insert values (k, 1)`;
  }

  #key({ names }: Scope): string {
    const number = this.#random.below(6);
    return names.length > 0 && this.#random.chance(0.4) ? `coalesce(${this.#random.pick(names)}, 0) % 6` : `${number}`;
  }

  #call(scope: Scope): string {
    return scope.functions === 0
      ? this.#value(scope)
      : `f${this.#random.below(scope.functions)}(${this.#value(scope)})`;
  }

  /** It cannot fail, because PostgreSQL evaluates the parameters of a statement while it plans. */
  #value({ names }: Scope): string {
    const random = this.#random;
    const term = (): string => (names.length > 0 && random.chance(0.6) ? random.pick(names) : `${random.below(8)}`);
    return this.#oneOf(
      term,
      () => `(${term()} ${random.pick(["+", "-", "*"])} ${term()}) % 9`,
      () => `nullif(${term()}, 3)`,
      () => `(select max(n) from ${random.pick(TABLES)})`,
    );
  }

  #test(scope: Scope): string {
    return `${this.#random.pick(["", "", "6 / "])}(${this.#value(scope)}) ${this.#random.pick(["<", "=", ">"])} 2`;
  }
}
