import { describe, expect, it } from "vitest";
import { exceededShapeLimit, IRREGULAR_PROPERTIES_MAX, NAME_CHARS_MAX } from "./json-shapes.ts";

const listOf = (length: number, item: (i: number) => string): string =>
  Array.from({ length }, (_, i) => item(i)).join();
const mapOf = (size: number): string => `{${listOf(size, (i) => `"k${i}":1`)}}`;
const MANY = 2 * IRREGULAR_PROPERTIES_MAX;

describe("exceededShapeLimit", () => {
  it("admits any number of records with recurring names, also nested ones", () => {
    const record = (i: number): string => `{"id":${i},"né":{"a":"x${i}","b${i % 7}" : [{}]},"o${i % 50}":null}`;
    expect(exceededShapeLimit(`[${listOf(MANY, record)}]`)).toBeUndefined();
  });

  it("admits a map up to the limit", () => {
    expect(exceededShapeLimit(mapOf(IRREGULAR_PROPERTIES_MAX + 1_000))).toBeUndefined();
    expect(exceededShapeLimit(mapOf(IRREGULAR_PROPERTIES_MAX + 1_001))).toBe("properties");
  });

  it.each<[string, () => string]>([
    ["distinct names in small objects", () => listOf(MANY, (i) => `{"k${i}":1}`)],
    ["recurring names, of too many kinds", () => listOf(MANY, (i) => `{"k${i % 5_000}":1}`)],
    ["a repeated large map", () => listOf(20, () => mapOf(10_000))],
    ["few names in many orders", () => listOf(MANY / 8, (i) => `{${listOf(16, (j) => `"${j}.${(i >> j) & 1}":1`)}}`)],
    ["names that follow a nested object", () => `{${listOf(MANY, (i) => `"k${i}":{"a":1}`)}}`],
  ])("finds %s", (_, items) => {
    expect(exceededShapeLimit(`[${items()}]`)).toBe("properties");
  });

  it("limits the length of names, but not of values", () => {
    const name = "n".repeat(NAME_CHARS_MAX);
    expect(exceededShapeLimit(`{"${name}":"${name}${name}"}`)).toBeUndefined();
    expect(exceededShapeLimit(`{"${name}n" :1}`)).toBe("name");
  });

  it("ignores JSON inside a string, and ends for invalid JSON", () => {
    expect(exceededShapeLimit(JSON.stringify({ "\\": mapOf(MANY) }))).toBeUndefined();
    expect(exceededShapeLimit(`}}{"${"\\".repeat(30_001)}`)).toBeUndefined();
    expect(exceededShapeLimit("{".repeat(MANY))).toBe("properties");
    expect(exceededShapeLimit(`{"a"${":".repeat(MANY)}`)).toBe("properties");
  });
});
