/** Users and roles with their permissions, equivalent to `althing user` and `althing role`. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { RoleJson, UserJson } from "../../src/api/users.ts";
import { Alert, usePages } from "../components/basics.tsx";
import { ConfirmButton } from "../components/buttons.tsx";
import { Table } from "../components/table.tsx";
import { plural } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { call, type InputAt } from "../data/request.ts";

/** Sends a change, and calls `then` if it succeeds. */
type Post = (send: () => Promise<unknown>, then?: () => void) => void;

export function Users(): JSX.Element {
  const pages = usePages();
  const users = usePolling("GET users", { after: pages.from });
  const roles = usePolling("GET roles", {});
  const { error: failure, run } = useAction();
  const post: Post = (send, then) =>
    run(async () => {
      await send();
      then?.();
      users.refresh();
      roles.refresh();
    });
  const error = failure ?? users.error ?? roles.error;
  const last = users.value?.more === true ? users.value.users.at(-1)?.name : undefined;
  return (
    <>
      <section aria-label="Users">
        <header>
          <h1>Users</h1>
          {users.value !== undefined && <CreateForm kind="user" post={post} />}
        </header>
        <Alert>{error}</Alert>

        <HolderTable kind="user" rows={users.value?.users} post={post} />
        {pages.pager(last)}
      </section>
      {roles.value !== undefined && (
        <section aria-label="Roles">
          <header>
            <h2>Roles</h2>
            <CreateForm kind="role" post={post} />
          </header>

          <HolderTable kind="role" rows={roles.value.roles} post={post} />
          <p class="quiet">
            Grant actions on a resource, such as <code>read,write etcd:/app/*</code> or <code>all database:shop</code>.
            For a user, also <code>role NAME</code> or <code>admin</code>.
          </p>
        </section>
      )}
    </>
  );
}

interface Props {
  readonly kind: "user" | "role";
  readonly post: Post;
}

function CreateForm({ kind, post }: Props): JSX.Element {
  const [name, setName] = useState("");
  const [password, setPassword] = useState("");
  const create = (event: Event): void => {
    event.preventDefault();
    const send = () => call(`POST ${kind}s`, password === "" ? { name } : { name, password });
    post(send, () => {
      setName("");
      setPassword("");
    });
  };
  return (
    <form onSubmit={create}>
      <input
        aria-label={`Name of the new ${kind}`}
        placeholder="name"
        value={name}
        onInput={(event) => setName(event.currentTarget.value)}
      />
      {kind === "user" && (
        <input
          type="password"
          autocomplete="new-password"
          aria-label="Password of the new user"
          placeholder="password (optional)"
          value={password}
          onInput={(event) => setPassword(event.currentTarget.value)}
        />
      )}
      <button type="submit" disabled={name === ""}>
        Create {kind}
      </button>
    </form>
  );
}

type Holder = RoleJson | UserJson;

function HolderTable({ kind, rows, post }: Props & { readonly rows: readonly Holder[] | undefined }): JSX.Element {
  const change = (verb: "grant" | "revoke", name: string, text: string, then?: () => void): void =>
    post(() => call(`POST ${kind}s/{name}/${verb}`, { name, ...changeOf(text) }), then);
  const permissions = (row: Holder): JSX.Element | readonly JSX.Element[] => {
    const grants = [
      ...("admin" in row && row.admin ? ["admin"] : []),
      ...("roles" in row ? row.roles.map((role) => `role ${role}`) : []),
      ...row.permissions.map(({ actions, resource }) => `${actions.join(",")} ${resource}`),
    ];
    if (grants.length === 0) return <span class="quiet">none</span>;
    return grants.map((one) => (
      <div key={one}>
        <code>{one}</code>{" "}
        <ConfirmButton
          label="Revoke"
          of={`${one} from ${row.name}`}
          onConfirm={() => change("revoke", row.name, one)}
        />
      </div>
    ));
  };
  const deleteButton = ({ name }: Holder): JSX.Element => (
    <ConfirmButton
      label="Delete"
      of={name}
      onConfirm={() => post(() => call(`POST ${kind}s/{name}/remove`, { name }))}
    />
  );
  return (
    <Table
      rows={rows}
      keyOf={({ name }) => name}
      empty={`No ${kind}s yet.`}
      columns={[
        ["Name", ({ name }) => name, "header"],
        ["Permissions", permissions, "wrap"],
        kind === "user" && ["Credentials", (row) => "password" in row && credentialsOf(row)],
        ["Add", ({ name }) => <GrantForm name={name} onGrant={(text, then) => change("grant", name, text, then)} />],
        ["", deleteButton, "number"],
      ]}
    />
  );
}

interface GrantFormProps {
  readonly name: string;
  readonly onGrant: (text: string, then: () => void) => void;
}

function GrantForm({ name, onGrant }: GrantFormProps): JSX.Element {
  const [text, setText] = useState("");
  const grant = (event: Event): void => {
    event.preventDefault();
    onGrant(text.trim(), () => setText(""));
  };
  return (
    <form class="grant" onSubmit={grant}>
      <input
        aria-label={`Grant to ${name}`}
        placeholder="read etcd:/app/*"
        value={text}
        onInput={(event) => setText(event.currentTarget.value)}
      />
      <button type="submit" disabled={text.trim() === ""}>
        Grant
      </button>
    </form>
  );
}

/** The request for `admin`, `role NAME` or `ACTIONS RESOURCE`. The node validates it. */
function changeOf(text: string): Omit<InputAt<"POST users/{name}/grant">, "name"> {
  const [, first = "", rest = ""] = /^\s*(\S*) *(.*)$/s.exec(text) ?? [];
  if (first === "admin") {
    if (rest === "") return { admin: true };
    const reason = "an administrator has access to all resources; nothing was changed";
    throw new Error(`Cannot use admin with a resource: ${reason}. For all actions on it, grant: all ${rest}`);
  }
  return first === "role" ? { roles: [rest] } : { permissions: [{ actions: first.split(","), resource: rest }] };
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
