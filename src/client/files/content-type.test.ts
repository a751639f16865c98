import { expect, test } from "vitest";
import { contentTypeOf } from "./content-type.ts";

test.each([
  ["photos/Cat.JPG", "image/jpeg"],
  ["index.html", "text/html; charset=utf-8"],
  ["feed.xml", "text/xml"],
  ["backup.tar", "application/x-tar"],
  ["json", undefined],
  ["a.constructor", undefined],
])("contentTypeOf(%j) is %j", (name, type) => expect(contentTypeOf(name)).toBe(type));
