/**
 * Fires the event triggers of a session's DDL statements, in the statement's transaction.
 * Source  PostgreSQL 15, section 40.1 of its documentation, for the order.
 *
 * event-triggers/authors-limit. The function of an event trigger never has more permissions than a role that may have
 *     written it, nor, without SECURITY DEFINER, more than the current user. It runs as the one of the two whose
 *     permissions the other has too. If there is none, the statement fails.
 *
 * In PostgreSQL, the owner of such a function can replace it, and becomes a superuser at a superuser's next DDL.
 */
import type { Node } from "@pgsql/types";
import type { Ownership } from "../catalog/acl.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { objectsOfKind } from "../catalog/catalog-indexes.ts";
import type { EventTrigger } from "../catalog/event-trigger.ts";
import { reachesBeyondDatabase } from "../catalog/roles.ts";
import { type Routine, VOID_TYPE } from "../catalog/routine.ts";
import { isEnabled } from "../catalog/trigger.ts";
import type { DdlContext } from "../ddl/ddl-context.ts";
import { type CommandReport, type FiredEvent, startReport } from "../ddl/events/command-report.ts";
import { firesEvents } from "../ddl/events/command-tags.ts";
import { keywordsOf } from "../ddl/object-kind.ts";
import { isDdl, nameOfDdl } from "../ddl/run-ddl.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { afterWrites } from "../execution/statement-setup.ts";
import { SqlError } from "../sql-error.ts";
import { as } from "../syntax/node-tag.ts";
import { tableAsOf } from "../utility/create-table-as.ts";
import { requireType } from "../values/sql-type.ts";

/** The value of TG_TAG. Undefined: the statement fires no event triggers. */
export function eventTagOf(node: Node): string | undefined {
  if ("RefreshMatViewStmt" in node) return "REFRESH MATERIALIZED VIEW";
  const tableAs = tableAsOf(node);
  if (tableAs?.objtype === "OBJECT_MATVIEW") return "CREATE MATERIALIZED VIEW";
  if (tableAs !== undefined) return tableAs.is_select_into === true ? "SELECT INTO" : "CREATE TABLE AS";
  if (!isDdl(node)) return undefined;
  const { objtype = "" } = as(node, "CommentStmt") ?? as(node, "GrantStmt") ?? {};
  if (/DATABASE|ROLE|TABLESPACE|EVENT_TRIGGER|PARAMETER/.test(objtype)) return undefined;
  if ("GrantStmt" in node) return node.GrantStmt.is_grant === true ? "GRANT" : "REVOKE";
  if (as(node, "CreateFunctionStmt")?.is_procedure === true) return "CREATE PROCEDURE";
  const { renameType, relationType } = as(node, "RenameStmt") ?? {};
  const tag = renameType === "OBJECT_COLUMN" ? `ALTER ${keywordsOf(relationType)}` : nameOfDdl(node);
  return firesEvents(tag) ? tag : undefined;
}

/** A statement for which there are event triggers. */
export interface Command {
  readonly node: Node;
  readonly tag: string;
  /** In the order of their names. */
  readonly triggers: readonly EventTrigger[];
}

const NOTHING: CommandReport = { commands: [], dropped: [], rewrites: [] };

export class EventTriggers {
  /** The event whose function is running. */
  fired: FiredEvent | undefined;
  readonly #session: SessionContext;
  /** The statement that is changing the catalog. */
  #running: { readonly command: Command; report: CommandReport } | undefined;

  constructor(session: SessionContext) {
    this.#session = session;
  }

  commandIn(catalog: Catalog, node: Node, tag: string): Command | undefined {
    const triggers = objectsOfKind(catalog, "event-trigger")
      .filter((it) => isEnabled(it, this.#session.settings.isReplica) && it.tags?.includes(tag) !== false)
      .sort((a, b) => (a.name < b.name ? -1 : 1));
    return triggers.length === 0 ? undefined : { node, tag, triggers };
  }

  /** Runs a statement between its triggers. `inTransaction` runs those before it, and then those after it. */
  async around<T>(
    command: Command,
    statement: () => Promise<T>,
    inTransaction = (fire: () => Promise<void>): Promise<unknown> => fire(),
  ): Promise<T> {
    const [outer, running] = [this.#running, { command, report: NOTHING }];
    try {
      await inTransaction(() => this.#fire(command, { event: "ddl_command_start", report: NOTHING }));
      this.#running = running;
      const result = await statement();
      this.#running = outer;
      const { report } = running;
      await inTransaction(async () => {
        for (const rewrite of report.rewrites) await this.#fire(command, { event: "table_rewrite", report, rewrite });
        if (report.dropped.length > 0) await this.#fire(command, { event: "sql_drop", report });
        await this.#fire(command, { event: "ddl_command_end", report });
      });
      return result;
    } catch (error) {
      throw afterWrites(error);
    } finally {
      this.#running = outer;
    }
  }

  /** For DDL without triggers of its own, which a function in the query of CREATE TABLE AS may run. */
  async unobserved<T>(statement: () => Promise<T>): Promise<T> {
    const outer = this.#running;
    this.#running = undefined;
    try {
      return await statement();
    } finally {
      this.#running = outer;
    }
  }

  /** Call it before an attempt to change the catalog, and its result after the attempt. The last attempt counts. */
  observe(ddl: DdlContext): (() => void) | undefined {
    const running = this.#running;
    if (running === undefined) return undefined;
    const { node, tag } = running.command;
    const report = startReport(ddl, node, tag);
    return () => {
      const own = report();
      // The later phases of CREATE INDEX CONCURRENTLY only change the state of the index.
      const isLaterPhase = "IndexStmt" in node && own.commands[0]?.object.type !== "index";
      if (!isLaterPhase) running.report = own;
    };
  }

  async #fire({ tag, triggers }: Command, fired: FiredEvent): Promise<void> {
    const session = this.#session;
    const { setup, routines } = session.runner;
    const outer = this.fired;
    for (const trigger of triggers.filter(({ event }) => event === fired.event)) {
      const block = session.begin();
      const catalog = await setup.current(block);
      const routine = catalog.objectOf(trigger.routine);
      if (routine?.kind !== "routine" || catalog.objectOf(trigger.oid) === undefined) continue; // dropped since
      const call = { routine, parameterTypes: [], resultType: requireType(catalog.types, VOID_TYPE) };
      const run = async (): Promise<void> => {
        const caller = { ...setup.execution(block, catalog, []), isExpression: true };
        await routines.call(call, caller, [fired.event, tag]);
      };
      const author = this.#lesserAuthor(trigger, routine);
      this.fired = fired;
      try {
        await (author === undefined ? run() : session.roles.runRestricted({ ...routine, ...author }, run));
      } finally {
        this.fired = outer;
      }
    }
  }

  /** event-triggers/authors-limit. Undefined: the function runs as any other. Fails with 42501. */
  #lesserAuthor(trigger: EventTrigger, routine: Routine): Ownership | undefined {
    if (routine.isSecurityDefiner) return undefined;
    const { roles } = this.#session;
    const { catalog, user, authority } = roles;
    const isGuest = ({ owner }: Ownership): boolean => catalog.role(owner) === undefined && !roles.wasRemoved(owner);
    const includesUser = (it: Ownership): boolean =>
      !catalog.isReplaced(it) && (isGuest(it) || roles.authorityOf(it.owner).isMemberOf(user));
    const author = [routine, routine.author ?? routine].find((it) => !includesUser(it));
    if (author === undefined) return undefined;
    const { owner, ownerSerial } = author;
    const role = catalog.role(owner);
    // With the permission `ddl`, the user owns all that a role of this database does.
    const isLocal = role !== undefined && role.origin !== "cluster" && !reachesBeyondDatabase(role);
    if (authority.isMemberOf(owner) || (authority.ownsAll && isLocal)) return { owner, ownerSerial };
    throw new SqlError("42501", `permission denied to run event trigger "${trigger.name}" as role "${user}"`, {
      detail: `Role "${owner}" may have written function ${routine.name}, and neither role is a member of the other.`,
      hint: "Let a superuser own and replace the function, or declare it SECURITY DEFINER.",
    });
  }
}
