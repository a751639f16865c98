/**
 * Random statements that change privileges, memberships and policies, and that read and change rows under them.
 * No statement can violate a constraint in more than one row, so its SQLSTATE does not depend on the order of rows.
 */
import type { Prng } from "../../../base/prng.ts";

const TABLES = ["t", "u"];
const RELATIONS = ["t", "t", "u", "v"];
const COLUMNS = ["id", "a", "who"];

export class PrivilegeGenerator {
  readonly #random: Prng;
  readonly #roles: readonly string[];

  /** Roles belong to the whole server, so their names need a `prefix` that no other test uses. */
  constructor(random: Prng, prefix: string) {
    this.#random = random;
    this.#roles = ["a", "b", "c"].map((name) => `${prefix}_${name}`);
  }

  setup(): readonly string[] {
    const rows = (): string =>
      Array.from({ length: 6 }, (_, i) => `(${i}, ${this.#number()}, '${this.#role()}')`).join(", ");
    return [
      ...this.#roles.map((role) => `create role ${role}; grant create on schema public to ${role}`),
      ...TABLES.map(
        (name) => `create table ${name} (id int primary key, a int, who text); create index on ${name} (a)`,
      ),
      ...TABLES.map((name) => `insert into ${name} values ${rows()}`),
      "create view v as select * from t where a < 5",
      ...[...TABLES, "v"].map((name) => `alter table ${name} owner to ${this.#role()}`),
      ...[...TABLES, "v"].map((name) => `grant ${this.#some(["select", "insert", "update"])} on ${name} to public`),
      "alter table t enable row level security",
    ];
  }

  /** After the database has been dropped. */
  get cleanup(): string {
    return `drop role if exists ${this.#roles.join(", ")}`;
  }

  /** Returns a statement that selects the role, and one to run as that role. */
  step(): readonly [string, string] {
    const isDefinition = this.#random.chance(0.35);
    const sql = isDefinition ? this.#definition() : this.#use();
    // PostgreSQL looks for the policy before it checks the owner.
    const isSuperuser = sql.startsWith("drop policy") || this.#random.chance(isDefinition ? 0.7 : 0.05);
    return [`set role ${isSuperuser ? "none" : this.#role()}`, sql];
  }

  #role(): string {
    return this.#random.pick(this.#roles);
  }

  #number(): number {
    return this.#random.below(7);
  }

  #maybe(text: string): string {
    return this.#random.chance(0.4) ? text : "";
  }

  #some(items: readonly string[]): string {
    const first = this.#random.pick(items);
    return items.filter((item) => item === first || this.#random.chance(0.5)).join(", ");
  }

  #privileges(): string {
    const random = this.#random;
    if (random.chance(0.3)) return `${random.pick(["select", "insert", "update"])} (${this.#some(COLUMNS)})`;
    return random.chance(0.2) ? "all" : this.#some(["select", "insert", "update", "delete"]);
  }

  #definition(): string {
    const random = this.#random;
    const [table, relation, role] = [random.pick(TABLES), random.pick(RELATIONS), this.#role()];
    return random.pick([
      () => `grant ${this.#privileges()} on ${relation} to ${role}${this.#maybe(" with grant option")}`,
      () => `grant ${this.#privileges()} on ${relation} to ${random.pick([role, "public"])}`,
      () =>
        `revoke ${this.#privileges()} on ${relation} from ${random.pick([role, "public"])}${this.#maybe(" cascade")}`,
      // Without the option, only Althing's memberships follow a later ALTER ROLE.
      () => `grant ${role} to ${this.#role()} with inherit ${random.chance(0.8)}`,
      () => `revoke ${role} from ${this.#role()}`,
      () => `alter role ${role} ${random.pick(["inherit", "noinherit", "bypassrls", "nobypassrls", "nobypassrls"])}`,
      () =>
        `alter table ${table} ${random.pick(["enable", "enable", "disable", "force", "no force"])} row level security`,
      () => `alter table ${relation} owner to ${role}`,
      () => `alter view v set (${random.pick(["security_invoker", "security_barrier"])} = ${random.chance(0.5)})`,
      () => `drop policy if exists p${this.#number()} on ${table}`,
      () => this.#policy(table),
      () => this.#policy(table),
      () => this.#policy("t"),
    ])();
  }

  #policy(table: string): string {
    const random = this.#random;
    const command = random.pick(["all", "all", "select", "insert", "update", "delete"]);
    const using = command === "insert" ? "" : ` using (${this.#condition(table)})`;
    // Only PostgreSQL needs the privileges of an INSERT policy's subquery in a MERGE that inserts nothing.
    const check = ` with check (${this.#condition(command === "update" ? table : "u")})`;
    const clauses = using + (command === "insert" ? check : /all|update/.test(command) ? this.#maybe(check) : "");
    const kind = random.chance(0.25) ? "restrictive" : "permissive";
    return `create policy p${this.#number()} on ${table} as ${kind} for ${command}${this.#maybe(` to ${this.#role()}`)}${clauses}`;
  }

  /** Only the policies of `t` read `u`, so none is recursive. A constant would hide a subquery from PostgreSQL. */
  #condition(table?: string): string {
    const n = this.#number();
    const conditions = ["id < 99", "who = current_user", `a <> ${n}`, `a < ${n}`, `id >= ${n}`, "id % 2 = 0"];
    return this.#random.pick(table === "u" ? conditions : [...conditions, "a in (select a from u)"]);
  }

  #use(): string {
    const random = this.#random;
    const [table, relation, n] = [random.pick(TABLES), random.pick(RELATIONS), this.#number()];
    const where = random.chance(0.7) ? ` where ${this.#condition()}` : "";
    const returning = this.#maybe(` returning ${random.pick([...COLUMNS, "1"])}`);
    const row = `(${random.below(10)}, ${n}, ${random.pick(["current_user", `'${this.#role()}'`])})`;
    const assignment = random.pick([`a = ${n}`, "a = (a + 1) % 7", "who = current_user"]);
    const action = random.pick([`update set ${assignment}`, "delete"]);
    return random.pick([
      () => `select ${this.#some(COLUMNS)} from ${relation}${where}`,
      () => `select count(*) from ${relation}${where}`,
      () => `select id from ${relation}${where} for update`,
      () => `select x.id, u.id from t x ${this.#maybe("left ")}join u using (a)`,
      () => `insert into ${relation} values ${row}${returning}`,
      () => `insert into ${table} values ${row} on conflict ${this.#maybe("(id) ")}do nothing`,
      () => `insert into ${table} values ${row} on conflict (id) do update set a = ${n}${returning}`,
      // Only in Althing does the condition of a view make the SELECT policies apply.
      () =>
        `update ${relation} set ${assignment}${where === "" && relation === "v" ? " where id < 99" : where}${returning}`,
      () => `delete from ${relation} where id = ${n}${returning}`,
      () => `merge into ${table} using (values (${n})) s(k) on id = k when matched then ${action}`,
      () => `select has_table_privilege('${relation}', 'update'), has_column_privilege('${relation}', 'a', 'select')`,
      () => `select relname, unnest(relacl)::text from pg_class where relname = '${relation}'`,
    ])();
  }
}
