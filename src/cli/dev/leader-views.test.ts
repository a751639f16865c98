import { expect, test } from "vitest";
import { LeaderViews } from "./leader-views.ts";

test("LeaderViews: the leader is the node that says so of itself, not the one that others name", () => {
  const views = new LeaderViews();
  expect(views.report(2, { id: 1, term: 3 })).toBe(false);
  expect(views.current).toEqual({ id: 0, term: 3 });
  expect(views.report(1, { id: 1, term: 3 })).toBe(true);
  expect(views.report(3, { id: 0, term: 3 })).toBe(false); // it has not learned of the new leader yet
  expect(views.current).toEqual({ id: 1, term: 3 });
});

test("LeaderViews: after a leader steps down in its own term there is none, and it may lead again", () => {
  const views = new LeaderViews();
  views.report(1, { id: 1, term: 3 });
  views.report(2, { id: 1, term: 3 });
  views.ended(2);
  expect(views.report(1, { id: 0, term: 3 })).toBe(true);
  expect(views.current).toEqual({ id: 0, term: 3 });
  expect(views.report(1, { id: 1, term: 5 })).toBe(true);
  expect(views.current).toEqual({ id: 1, term: 5 });
});

test("LeaderViews: after a leader's process ends there is none; of two leaders the one with the higher term counts", () => {
  const views = new LeaderViews();
  views.report(1, { id: 1, term: 3 });
  views.report(2, { id: 1, term: 3 });
  expect(views.ended(1)).toBe(true);
  expect(views.current).toEqual({ id: 0, term: 3 });
  views.report(3, { id: 3, term: 4 });
  expect(views.report(1, { id: 1, term: 3 })).toBe(false); // it was paused, and still believes that it leads
  expect(views.current).toEqual({ id: 3, term: 4 });
});

test("LeaderViews: a deposed leader that has not learned of it does not lead again when its successor ends", () => {
  const views = new LeaderViews();
  views.report(2, { id: 2, term: 3 });
  views.report(1, { id: 1, term: 4 });
  expect(views.ended(1)).toBe(true);
  expect(views.current).toEqual({ id: 0, term: 4 });
});
