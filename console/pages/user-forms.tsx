/** The dialogs that create users and roles, and that grant roles and permissions. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { RoleJson } from "../../src/api/users.ts";
import { CheckField, FormDialog, SelectField, TextField } from "../components/form-dialog.tsx";
import { call } from "../data/request.ts";
import { descriptionOf, provideRole, type ResourceKind, readyRoles, resourceKinds } from "../data/roles.ts";

export interface FormProps {
  readonly roles: readonly RoleJson[];
  /** Runs a change, and then reloads the lists. */
  readonly change: (work: () => Promise<unknown>) => Promise<void>;
  readonly onClose: () => void;
}

/** No role can have these names. */
const [ADMIN, NONE] = ["(admin)", ""];

interface RoleChoiceProps {
  readonly roles: readonly RoleJson[];
  readonly offersNone: boolean;
  readonly value: string;
  readonly onChange: (role: string) => void;
}

function RoleChoice({ roles, offersNone, value, onChange }: RoleChoiceProps): JSX.Element {
  const all = new Map([...readyRoles, ...roles].map((role) => [role.name, role]));
  const choice = (name: string, label: string, hint: string): JSX.Element => (
    <CheckField key={name} group="role" {...{ label, hint }} value={value === name} onChange={() => onChange(name)} />
  );
  return (
    <fieldset>
      <legend>Role</legend>
      {offersNone && choice(NONE, "None", "Grant single permissions afterwards.")}
      {[...all.values()].map((role) => choice(role.name, role.name, descriptionOf(role)))}
      {choice(ADMIN, "Administrator", "Has every permission.")}
    </fieldset>
  );
}

/** The fields of a request that grants this choice. */
async function grantOf(role: string, roles: readonly RoleJson[]): Promise<{ admin?: true; roles?: string[] }> {
  if (role === NONE) return {};
  if (role === ADMIN) return { admin: true };
  await provideRole(role, roles);
  return { roles: [role] };
}

export function NewUser({ roles, change, onClose }: FormProps): JSX.Element {
  const [name, setName] = useState("");
  const [password, setPassword] = useState("");
  const [role, setRole] = useState(NONE);
  const create = async (): Promise<unknown> =>
    await call("POST users", { name, ...(password !== "" && { password }), ...(await grantOf(role, roles)) });
  return (
    <FormDialog
      title="New user"
      action="Create user"
      obstacle={name === "" && "Enter a name."}
      onSubmit={() => change(create)}
      onClose={onClose}
    >
      <TextField label="Name" value={name} onChange={setName} />
      <TextField
        label="Password"
        hint="Optional. Without one, the user needs a token, a key or a certificate."
        isSecret
        value={password}
        onChange={setPassword}
      />
      <RoleChoice roles={roles} offersNone value={role} onChange={setRole} />
    </FormDialog>
  );
}

export function NewRole({ change, onClose }: FormProps): JSX.Element {
  const [name, setName] = useState("");
  return (
    <FormDialog
      title="New role"
      action="Create role"
      obstacle={name === "" && "Enter a name."}
      onSubmit={() => change(() => call("POST roles", { name }))}
      onClose={onClose}
    >
      <TextField label="Name" value={name} onChange={setName} />
    </FormDialog>
  );
}

const kinds = new Map<string, ResourceKind>(Object.entries(resourceKinds));

export function Grant(props: FormProps & { readonly kind: "user" | "role"; readonly name: string }): JSX.Element {
  const { kind, name, roles, change, onClose } = props;
  const [type, setType] = useState("database");
  const [target, setTarget] = useState("");
  const [actions, setActions] = useState<readonly string[]>([]);
  const [role, setRole] = useState(NONE);
  const resource = kinds.get(type);
  const grant = async (): Promise<unknown> => {
    if (resource === undefined) return await call("POST users/{name}/grant", { name, ...(await grantOf(role, roles)) });
    const permissions = [{ actions, resource: resource.names === undefined ? type : `${type}:${target}` }];
    return await call(`POST ${kind}s/{name}/grant`, { name, permissions });
  };
  const obstacle = (): string | false => {
    if (resource === undefined) return role === NONE && "Choose a role.";
    if (resource.names !== undefined && target === "") return "Enter a name, or * for all.";
    return actions.length === 0 && "Choose an action.";
  };
  const choices = [...kinds].map(([one, { title }]) => [one, title] as const);
  return (
    <FormDialog
      title={`Grant to ${name}`}
      action="Grant"
      obstacle={obstacle()}
      onSubmit={() => change(grant)}
      onClose={onClose}
    >
      <SelectField
        label="Access to"
        choices={kind === "user" ? [...choices, ["role", "A role"]] : choices}
        value={type}
        onChange={(next) => {
          setType(next);
          setActions([]);
        }}
      />
      {resource?.names !== undefined && (
        <TextField label="Name" hint={resource.names} value={target} onChange={setTarget} />
      )}
      {resource === undefined ? (
        <RoleChoice roles={roles} offersNone={false} value={role} onChange={setRole} />
      ) : (
        <fieldset>
          <legend>Actions</legend>
          {Object.entries(resource.actions).map(([action, [allows, ...implied]]) => (
            <CheckField
              key={action}
              label={action}
              hint={allows}
              value={actions.includes(action)}
              onChange={(isOn) =>
                setActions(isOn ? [...new Set([...actions, ...implied, action])] : actions.filter((a) => a !== action))
              }
            />
          ))}
        </fieldset>
      )}
    </FormDialog>
  );
}
