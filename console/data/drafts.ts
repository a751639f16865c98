/** The unsaved fields of forms. They stay in the page's memory while other pages are open, and only for their user. */

import { Observable, useObservable } from "./observable.ts";
import { session } from "./session.ts";

type Fields = Readonly<Partial<Record<string, string>>>;

/** By user and form. */
const drafts = new Observable<ReadonlyMap<string, Fields>>(new Map());

function ownPrefix(): string {
  const now = session.value;
  return `${now.type === "active" ? now.identity.user : ""}\n`;
}

/** Undefined: the form has no changes. */
export function useDraft(form: string): readonly [draft: Fields | undefined, set: (draft: Fields | undefined) => void] {
  const key = ownPrefix() + form;
  const set = (draft: Fields | undefined): void => {
    const next = new Map(drafts.value);
    if (draft === undefined) next.delete(key);
    else next.set(key, draft);
    drafts.set(next);
  };
  return [useObservable(drafts).get(key), set];
}
