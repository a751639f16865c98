/** The registry of object kinds (`object-kind.ts`). A feature adds a line to each table. */
import type { ObjectType } from "@pgsql/types";
import { extensionKind, extensionMemberKinds } from "./extensions.ts";
import type { NamedKind, ObjectKind } from "./object-kind.ts";

/** For dependencies, DROP … CASCADE and pg_depend. */
export const objectKinds: readonly ObjectKind[] = [
  // one kind per line
  extensionKind,
  ...extensionMemberKinds,
];

/** For DROP, COMMENT and ALTER. `drop.ts` and `rename.ts` themselves find relations, schemas and types. */
export const namedKinds: Readonly<Partial<Record<ObjectType, NamedKind>>> = {
  // one object type per line
  OBJECT_EXTENSION: extensionKind,
};
