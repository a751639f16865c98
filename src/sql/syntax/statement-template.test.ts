import { beforeAll, describe, expect, it } from "vitest";
import { loadParser, parseStatements } from "./parse-statement.ts";
import { statementShape } from "./statement-shape.ts";
import { statementTemplate } from "./statement-template.ts";

beforeAll(loadParser);

const literalsOf = (text: string): string | undefined =>
  statementShape(text)
    ?.literals.map(({ type, value }) => `${type} ${value}`)
    .join(", ");

describe("statementShape", () => {
  it.each([
    [`SELECT t1.a2, "x 5 'y" FROM t1 WHERE a=5`, "int4 5"],
    ["VALUES ('it''s', '', '''', '-- $1 /* \\')", "unknown it's, unknown , unknown ', unknown -- $1 /* \\"],
    ["VALUES (2147483647, 2147483648, 2147483649)", "int4 2147483647, other 2147483648, int8 2147483649"],
    ["VALUES (9223372036854775807, 9223372036854775808)", "int8 9223372036854775807, other 9223372036854775808"],
    ["SELECT größe1, 1.50, '東京'", "numeric 1.50, unknown 東京"],
  ])("finds the literals of %s", (text, literals) => {
    expect(literalsOf(text)).toBe(literals);
  });

  it.each(["E'a'", "U&'a'", "x'1f'", "$1", "$$a$$", "1e5", "0x1f", "1_000", ".5", "5.", "1.2.3", "'a", '"a', "'\0'"])(
    "gives %s no shape (statement-shape/same-tokens)",
    (token) => {
      expect(statementShape(`SELECT 1, ${token}`)).toBeUndefined();
    },
  );

  it.each(["-- it's\n 5 -- '", "/* ' */ 5 /* ' */"])("gives a comment no shape: %j", (comment) => {
    expect(statementShape(`SELECT ${comment}`)).toBeUndefined();
  });
});

describe("statementTemplate (statement-template/same-meaning)", () => {
  it.each([
    ["UPDATE t SET n = n + -5, s = 'é' WHERE id = 7 RETURNING n * 2", "-5 é 7"],
    ["INSERT INTO t VALUES (1, '東京', now()), (-1.5, '5'::int, lower('A'))", "1 東京 -1.5 5"],
    ["SELECT 1 FROM t WHERE a IN (2, 3) AND b BETWEEN 4 AND 5 AND (c = 6 OR d = 7) ORDER BY 1 LIMIT 8", "2 3 4 5"],
    ["DELETE FROM t WHERE a = 'x'\n'y' AND b LIKE 'z%' AND c = - 1 AND d = 2 AND e = -2147483648", "2"],
    ["SELECT 1 FROM t WHERE a @> '{2}' AND b ? 'k' AND c @@ 'x'::tsquery AND d @@ to_tsquery('y')", "{2} k x"],
    ["INSERT INTO t VALUES ('1') LIMIT 1", undefined],
    ["SELECT 'a'::varchar(3), interval '1' day FROM t GROUP BY 1", undefined],
  ])("%s", (text, expected) => {
    const [statement] = parseStatements(text);
    const before = JSON.stringify(statement);
    const literals = statementShape(text)?.literals ?? [];
    const template = statement && statementTemplate(statement, literals);
    expect(template?.parameters.map(({ literal, sign }) => `${sign}${literals[literal]?.value}`).join(" ")).toBe(
      expected,
    );
    expect(JSON.stringify(statement)).toBe(before);
  });
});
