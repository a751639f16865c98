/** The unsaved fields of forms. Like the SQL editor's text they survive navigation and a failover, for their user. */

import { useReducer } from "preact/hooks";
import { sqlMemory } from "./sql-history.ts";

type Fields = Readonly<Partial<Record<string, string>>>;

/** Undefined: the form has no changes. One component uses each form. */
export function useDraft(
  form: string,
): readonly [draft: Fields | undefined, set: (draft: Readonly<Record<string, string>> | undefined) => void] {
  const [, redraw] = useReducer((count: number) => count + 1, 0);
  const { drafts } = sqlMemory();
  const saved = drafts.get(form);
  return [
    saved === undefined ? undefined : Object.fromEntries(new URLSearchParams(saved)),
    (draft) => {
      if (draft === undefined) drafts.delete(form);
      else drafts.set(form, new URLSearchParams(draft).toString());
      redraw(undefined);
    },
  ];
}
