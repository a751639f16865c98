/**
 * Random PL/pgSQL functions whose blocks are entered again, by loops, by recursion and by later calls, return what a
 * naive interpreter does. It gives every entry of a block new variables. `ALTHING_LONG=1` runs more seeds.
 */
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";

type Value = number | null;
/** The variables of one entry of a block. */
type Scope = Map<string, { value: Value }>;

interface Call {
  readonly depth: number;
  trace: string;
  found: boolean;
}

/** A fragment of a function, with its meaning. */
interface Piece<T> {
  readonly sql: string;
  readonly run: (scope: Scope, call: Call) => T;
}

type Outcome = "exit" | "continue" | "raise" | undefined;

/** Each kind of variable holds one integer: its declaration, how it is read, and how it is written. */
const KINDS = {
  n: ["int", "@", "@ := $"],
  d: ["amount", "@", "@ := $"],
  a: ["int[]", "@[2]", "@[2] := $"],
  p: ["pair", "@.y", "@.y := $"],
  r: ["numbers%ROWTYPE", "@.n", "SELECT $ INTO @"],
} as const;
const NAMES = Object.keys(KINDS) as readonly (keyof typeof KINDS)[];
const NUMBERS = [1, 2, 3];

const cell = (scope: Scope, name: string): { value: Value } => scope.get(name) ?? expect.unreachable(name);

class RandomFunction {
  readonly body: Piece<Outcome>;
  readonly #random: Prng;
  #cursors = 0;

  constructor(random: Prng) {
    this.#random = random;
    this.body = this.#block(3, false, NAMES);
  }

  call(depth: number): string {
    const call = { depth, trace: "", found: false };
    return this.body.run(new Map(), call) === "raise" ? `${call.trace}!` : call.trace;
  }

  #expression(): Piece<Value> {
    const [name, k] = [this.#random.pick(NAMES), this.#random.below(4)];
    const read = KINDS[name][1].replace("@", name);
    const own = (scope: Scope): Value => cell(scope, name).value;
    return this.#random.pick<Piece<Value>>([
      { sql: read, run: own },
      { sql: `coalesce(${read}, depth) % 5 + ${k}`, run: (scope, call) => ((own(scope) ?? call.depth) % 5) + k },
      {
        sql: `(SELECT count(*)::int FROM numbers t WHERE t.n > ${read})`,
        run: (scope) => NUMBERS.filter((n) => n > (own(scope) ?? Number.POSITIVE_INFINITY)).length,
      },
    ]);
  }

  #block(
    level: number,
    isInLoop: boolean,
    names: typeof NAMES = NAMES.filter(() => this.#random.chance(0.6)),
  ): Piece<Outcome> {
    const hasDefault = this.#random.chance(0.4);
    const isSet = (name: string): boolean => hasDefault && name === "n";
    const declarations = names.map((name) => `${name} ${KINDS[name][0]}${isSet(name) ? " := depth + 7" : ""};`);
    const body = this.#list(level - 1, isInLoop);
    const handler = this.#random.chance(0.4) ? this.#list(0, isInLoop) : undefined;
    const start = names.length === 0 ? "" : `DECLARE ${declarations.join(" ")}`;
    return {
      sql: `${start} BEGIN ${body.sql} ${handler ? `EXCEPTION WHEN raise_exception THEN ${handler.sql}` : ""} END;`,
      run: (outer, call) => {
        const scope = new Map(outer);
        for (const name of names) scope.set(name, { value: isSet(name) ? call.depth + 7 : null });
        const outcome = body.run(scope, call);
        return outcome === "raise" && handler !== undefined ? handler.run(scope, call) : outcome;
      },
    };
  }

  /** It prints the state first and last, so that a value that an earlier entry has left shows. */
  #list(level: number, isInLoop: boolean): Piece<Outcome> {
    const show: Piece<Outcome> = {
      sql: `trace := trace || format('%s,%s,%s,%s,%s,%s;', n, d, a[2], p.y, r.n, found);`,
      run: (scope, call) => {
        call.trace += `${NAMES.map((name) => cell(scope, name).value ?? "").join()},${call.found ? "t" : "f"};`;
        return undefined;
      },
    };
    const pieces = [show, ...[1, 2, 3].map(() => this.#statement(level, isInLoop)), show];
    return {
      sql: pieces.map(({ sql }) => sql).join("\n"),
      run: (scope, call) => pieces.reduce<Outcome>((outcome, piece) => outcome ?? piece.run(scope, call), undefined),
    };
  }

  #statement(level: number, isInLoop: boolean): Piece<Outcome> {
    const random = this.#random;
    if (level > 0 && random.chance(0.55)) return random.chance(0.6) ? this.#loop(level) : this.#block(level, isInLoop);
    const value = this.#expression();
    if (random.chance(0.12)) {
      return {
        sql: "IF depth > 0 AND length(trace) < 200 THEN trace := trace || '(' || f(depth - 1) || ')'; END IF;",
        run: (_, call) =>
          void (call.trace += call.depth > 0 && call.trace.length < 200 ? `(${this.call(call.depth - 1)})` : ""),
      };
    }
    if (random.chance(0.2)) {
      const jump = isInLoop ? random.pick(["exit", "continue", "raise"] as const) : "raise";
      return {
        sql: `IF ${value.sql} = 2 THEN ${jump === "raise" ? "RAISE 'no'" : jump}; END IF;`,
        run: (scope, call) => (value.run(scope, call) === 2 ? jump : undefined),
      };
    }
    const name = random.pick(NAMES);
    return {
      sql: `${KINDS[name][2].replace("@", name).replace("$", value.sql)};`,
      run: (scope, call) => {
        cell(scope, name).value = value.run(scope, call);
        call.found ||= name === "r";
        return undefined;
      },
    };
  }

  #loop(level: number): Piece<Outcome> {
    const [body, last] = [this.#block(level, true), this.#expression()];
    const upTo = `least(coalesce(${last.sql}, 2), 3)`;
    const select = `SELECT t.n FROM numbers t WHERE t.n <= ${upTo} ORDER BY 1`;
    const cursor = `c${this.#cursors++}`;
    const step = `LOOP n := item; ${body.sql} END LOOP;`;
    const [sql, setsFound] = this.#random.pick([
      [`FOR item IN 1..${upTo} ${step}`, true],
      [`DECLARE item int; BEGIN FOR item IN ${select} ${step} END;`, true],
      [`DECLARE item int; BEGIN FOREACH item IN ARRAY (ARRAY[1, 2, 3])[1:${upTo}] ${step} END;`, true],
      [
        `DECLARE ${cursor} CURSOR (k int) FOR SELECT t.n FROM numbers t WHERE t.n <= k ORDER BY 1;
         BEGIN ${cursor} := NULL; FOR item IN ${cursor} (${upTo}) ${step.replace("item", "item.n")} END;`,
        true,
      ],
      [
        `DECLARE item int := 0; k int := ${upTo};
         BEGIN WHILE item < k ${step.replace("n :=", "item := item + 1; n :=")} END;`,
        false,
      ],
    ] as const);
    return {
      sql,
      run: (scope, call) => {
        const count = Math.min(last.run(scope, call) ?? 2, 3);
        for (let item = 1; item <= count; item++) {
          cell(scope, "n").value = item;
          const outcome = body.run(scope, call);
          if (outcome === "raise") return outcome;
          if (outcome === "exit") break;
        }
        if (setsFound) call.found = count > 0;
        return undefined;
      },
    };
  }
}

const seeds = Array.from({ length: process.env["ALTHING_LONG"] === "1" ? 300 : 12 }, (_, i) => i + 1);

test.each(seeds)("a block starts afresh whenever it is entered, seed %i", async (seed) => {
  const random = new Prng(seed);
  const model = new RandomFunction(random);
  const server = new MemoryServer();
  const sessions = [await server.connect(), await server.connect()] as const; // they share the compiled function
  const definition = `CREATE FUNCTION f(depth int) RETURNS text LANGUAGE plpgsql AS $$
    #variable_conflict use_variable
    DECLARE trace text := ''; BEGIN ${model.body.sql} RETURN trace;
    EXCEPTION WHEN raise_exception THEN RETURN trace || '!'; END $$`;
  const types = "CREATE DOMAIN amount AS int CHECK (VALUE >= 0); CREATE TYPE pair AS (x text, y int)";
  const table = `CREATE TABLE numbers (n int PRIMARY KEY); INSERT INTO numbers VALUES (${NUMBERS.join("), (")})`;
  expect(await sessions[0].rows(`${types}; ${table}; ${definition}`)).toEqual([]);
  for (const depths of [[2], [0, 1, 0]]) {
    const rows = await random.pick(sessions).rows(`SELECT f(depth) FROM unnest(ARRAY[${depths.join()}]) depth`);
    expect(rows, definition).toEqual(depths.map((depth) => [model.call(depth)]));
  }
});
