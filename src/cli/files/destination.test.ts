import { expect, test } from "vitest";
import { destinationPath, localPath, nameOf } from "./destination.ts";

test.each([
  ["photos", "cat.jpg", false, "photos/cat.jpg"],
  ["photos/", "cat.jpg", false, "photos/cat.jpg"],
  ["photos/2024/", "cat.jpg", false, "photos/2024/cat.jpg"],
  ["photos/2024", "cat.jpg", false, "photos/2024"],
  ["photos/.", "cat.jpg", false, "photos/cat.jpg"],
  ["photos", "site", true, "photos/site/"],
  ["photos", "", true, "photos/"],
  ["photos/new", "site", true, "photos/new/"],
  ["photos/new", "", true, "photos/new/"],
])("placeInCluster(%j, %j, %j) is %j", (target, name, isFolder, place) => {
  expect(destinationPath(target, name, isFolder)).toBe(place);
});

test("nameOf() is the last name, and nothing for what is in a folder", () => {
  expect(["photos/cat.jpg", "photos", "photos/2024/"].map(nameOf)).toEqual(["cat.jpg", "photos", ""]);
});

test("localPath() never leaves the folder", () => {
  expect(localPath("out", "a/b.txt")).toBe("out/a/b.txt");
  for (const key of ["..", "../a", "a/../../b", "/etc/passwd", "a//b", "./a", "a/", "a\0b", ""]) {
    expect(localPath("out", key)).toBeUndefined();
  }
});
