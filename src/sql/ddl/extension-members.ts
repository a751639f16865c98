/** DDL that names a function or type of an extension. These objects are built in, so they cannot be changed. */
import { builtinOfMember, type InstalledExtension, visibleExtensions } from "../catalog/extensions.ts";
import type { Oid } from "../catalog/relation.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import type { DdlContext } from "./ddl-context.ts";

/** The extension with this function. Without `types`, any function of the name matches. */
export function extensionWithFunction(
  ddl: DdlContext,
  names: readonly string[],
  types: readonly Oid[] | undefined,
): InstalledExtension | undefined {
  const { catalog } = ddl.change;
  const [name = "", schema] = names.toReversed();
  return visibleExtensions(catalog, ddl.path, schema).find(({ contents }) =>
    contents.named(name).some((definition) => {
      const declared = builtinOfMember(catalog, definition).detail.match(/\d+/g)?.map(Number) ?? [];
      if (types === undefined) return true;
      return types.length >= declared.length - definition.optionalCount && types.every((oid, i) => oid === declared[i]);
    }),
  );
}

export function extensionWithType(ddl: DdlContext, names: readonly string[]): InstalledExtension | undefined {
  const [name = "", schema] = names.toReversed();
  return visibleExtensions(ddl.change.catalog, ddl.path, schema).find(({ contents }) =>
    contents.types.some((type) => type.name === name),
  );
}

/** GRANT recognizes this error: all roles may use these objects, so it has nothing to do. */
export class MemberError extends SqlError {}

/** `what`: `function digest(text,text)`. */
export function memberError({ object }: InstalledExtension, what: string, isDrop = false): SqlError {
  if (!isDrop) return new MemberError("0A000", notSupported(`changing ${what} of extension ${object.name}`).message);
  return new SqlError("2BP01", `cannot drop ${what} because extension ${object.name} requires it`, {
    hint: `You can drop extension ${object.name} instead.`,
  });
}
