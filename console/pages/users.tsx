/** Users and roles with their permissions, equivalent to `althing user` and `althing role`. */

import type { JSX } from "preact";
import type { RoleJson, UserJson } from "../../src/api/users.ts";
import { Alert, usePages } from "../components/basics.tsx";
import { ConfirmButton } from "../components/buttons.tsx";
import { Opener } from "../components/form-dialog.tsx";
import { Table } from "../components/table.tsx";
import { plural } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { call, type InputAt } from "../data/request.ts";
import { permissionText } from "../data/roles.ts";
import { type FormProps, Grant, NewRole, NewUser } from "./user-forms.tsx";

type Forms = Omit<FormProps, "onClose">;

export function Users(): JSX.Element {
  const pages = usePages();
  const users = usePolling("GET users", { after: pages.from });
  const roles = usePolling("GET roles", {});
  const forms: Forms = {
    roles: roles.value?.roles ?? [],
    change: async (work) => {
      try {
        await work();
      } finally {
        users.refresh();
        roles.refresh();
      }
    },
  };
  const last = users.value?.more === true ? users.value.users.at(-1)?.name : undefined;
  return (
    <>
      <section aria-label="Users">
        <header>
          <h1>Users</h1>
          <Opener label="New user" form={(close) => <NewUser {...forms} onClose={close} />} />
        </header>
        <Alert>{users.error ?? roles.error}</Alert>
        <HolderTable kind="user" rows={users.value?.users} forms={forms} />
        {pages.pager(last)}
      </section>
      <section aria-label="Roles">
        <header>
          <h2>Roles</h2>
          <Opener label="New role" form={(close) => <NewRole {...forms} onClose={close} />} />
        </header>
        <HolderTable kind="role" rows={roles.value?.roles} forms={forms} />
      </section>
    </>
  );
}

type Holder = RoleJson | UserJson;

interface HolderTableProps {
  readonly kind: "user" | "role";
  readonly rows: readonly Holder[] | undefined;
  readonly forms: Forms;
}

const kindTexts = {
  user: { empty: "No users yet.", deletion: "The user's sessions end, and the user's keys and tokens are deleted." },
  role: {
    empty: "No roles yet. The ready-made roles read-only and read-write appear here when they are first granted.",
    deletion: "Every user who has this role loses its permissions.",
  },
};

/** Each grant as text, with the request that revokes it. */
function grantsOf(row: Holder): readonly (readonly [string, Omit<InputAt<"POST users/{name}/revoke">, "name">])[] {
  return [
    ...("admin" in row && row.admin ? [["admin", { admin: true }] as const] : []),
    ...("roles" in row ? row.roles.map((role) => [`role ${role}`, { roles: [role] }] as const) : []),
    ...row.permissions.map((one) => [permissionText(one), { permissions: [one] }] as const),
  ];
}

function HolderTable({ kind, rows, forms }: HolderTableProps): JSX.Element {
  const { error, run } = useAction();
  const change = (work: () => Promise<unknown>): void => run(() => forms.change(work));
  const permissions = (row: Holder): JSX.Element => {
    const [{ name }, grants] = [row, grantsOf(row)];
    if (grants.length === 0) return <span class="quiet">none</span>;
    return (
      <ul class="grants">
        {grants.map(([text, request]) => (
          <li key={text}>
            <code>{text}</code>
            <ConfirmButton
              label="Revoke"
              of={`${text} from ${name}`}
              class="small plain"
              consequence="Sessions and transfers that have used it end."
              onConfirm={() => change(() => call(`POST ${kind}s/{name}/revoke`, { name, ...request }))}
            />
          </li>
        ))}
      </ul>
    );
  };
  const actions = ({ name }: Holder): JSX.Element => (
    <>
      <Opener
        label="Grant"
        name={`Grant to ${name}`}
        class="small"
        form={(close) => <Grant {...forms} kind={kind} name={name} onClose={close} />}
      />
      <ConfirmButton
        label="Delete"
        of={name}
        consequence={kindTexts[kind].deletion}
        onConfirm={() => change(() => call(`POST ${kind}s/{name}/remove`, { name }))}
      />
    </>
  );
  return (
    <>
      <Alert>{error}</Alert>
      <Table
        rows={rows}
        keyOf={({ name }) => name}
        empty={kindTexts[kind].empty}
        columns={[
          ["Name", ({ name }) => name, "header"],
          ["Permissions", permissions, "wrap"],
          kind === "user" && ["Credentials", (row) => "password" in row && credentialsOf(row)],
          ["", actions, "actions"],
        ]}
      />
    </>
  );
}

function credentialsOf({ password, accessKeys, tokens }: UserJson): string {
  const counted = (count: number, noun: string): readonly string[] => (count === 0 ? [] : [plural(count, noun)]);
  const all = [
    ...(password ? ["password"] : []),
    ...counted(accessKeys.length, "access key"),
    ...counted(tokens.length, "token"),
  ];
  return all.length === 0 ? "none" : all.join(", ");
}
