/** The grammar of `user`, `role`, `key`, `token` and `auth`. */
import type { Command } from "commander";
import { period } from "../parse.ts";
import { collectPermission, RESOURCES_HELP } from "../users/permission-text.ts";
import { clientCommand, group, oneShot } from "./command.ts";

const NAME = "the user's name";

export function defineUser(program: Command): void {
  const user = group(program, "user", "manage users and their permissions");
  clientCommand(user.command("create"))
    .description("create a user")
    .argument("<name>", NAME)
    .option("--admin", "grant all permissions")
    .option("--password", "prompt for a password, or read it from stdin")
    .action(oneShot(async () => (await import("../commands/user.ts")).create));
  clientCommand(user.command("list"))
    .description("list the users and their permissions")
    .action(oneShot(async () => (await import("../commands/user.ts")).list));
  clientCommand(user.command("show"))
    .description("show a user's roles, permissions, access keys and tokens")
    .argument("<name>", NAME)
    .action(oneShot(async () => (await import("../commands/user.ts")).show));
  clientCommand(user.command("delete"))
    .description("delete a user and all their access keys and tokens")
    .argument("<name>", NAME)
    .action(oneShot(async () => (await import("../commands/user.ts")).remove));
  clientCommand(user.command("password"))
    .description("set a user's password, from a prompt or stdin")
    .argument("<name>", NAME)
    .action(oneShot(async () => (await import("../commands/user.ts")).password));
  const defineChange = (change: "grant" | "revoke", description: string): void => {
    clientCommand(user.command(change))
      .description(description)
      .argument("<name>", NAME)
      .argument("<actions>", "a comma-separated list of actions, or all; or role; or admin")
      .argument("[resource]", "the resource, or the role's name")
      .addHelpText("after", RESOURCES_HELP)
      .action(oneShot(async () => (await import("../commands/user.ts")).changePermissions.bind(undefined, change)));
  };
  defineChange("grant", "grant permissions or a role to a user");
  defineChange("revoke", "revoke a role, or permissions that were granted for exactly this resource");
}

export function defineRole(program: Command): void {
  const role = group(program, "role", "manage roles: named sets of permissions");
  const name = "the role's name";
  clientCommand(role.command("create"))
    .description("create a role")
    .argument("<name>", name)
    .action(oneShot(async () => (await import("../commands/role.ts")).create));
  clientCommand(role.command("list"))
    .description("list the roles and their permissions")
    .action(oneShot(async () => (await import("../commands/role.ts")).list));
  clientCommand(role.command("show"))
    .description("show a role's permissions")
    .argument("<name>", name)
    .action(oneShot(async () => (await import("../commands/role.ts")).show));
  clientCommand(role.command("delete"))
    .description("delete a role, and revoke it from all users")
    .argument("<name>", name)
    .action(oneShot(async () => (await import("../commands/role.ts")).remove));
  const defineChange = (change: "grant" | "revoke", description: string): void => {
    clientCommand(role.command(change))
      .description(description)
      .argument("<name>", name)
      .argument("<actions>", "a comma-separated list of actions, or all")
      .argument("<resource>", "the resource")
      .addHelpText("after", RESOURCES_HELP)
      .action(oneShot(async () => (await import("../commands/role.ts")).changePermissions.bind(undefined, change)));
  };
  defineChange("grant", "grant permissions to a role");
  defineChange("revoke", "revoke permissions that were granted for exactly this resource");
}

export function defineToken(program: Command): void {
  const token = group(program, "token", "manage the tokens of the command line, clients and the HTTP API");
  clientCommand(token.command("create"))
    .description("create a token; it is printed once")
    .argument("<user>", "the user whose permissions the token has")
    .option("--expires-in <duration>", "expire after this time (default: never)", period)
    .option("--description <text>", "what the token is for")
    .option("--allow <permission>", "restrict it to 'ACTIONS RESOURCE'; may be repeated", collectPermission)
    .addHelpText("after", RESOURCES_HELP)
    .action(oneShot(async () => (await import("../commands/token.ts")).create));
  clientCommand(token.command("login"))
    .description("exchange a password, from a prompt or stdin, for a token of 12 hours")
    .argument("<user>", NAME)
    .action(oneShot(async () => (await import("../commands/token.ts")).login));
  clientCommand(token.command("list"))
    .description("list the ids of the tokens")
    .argument("[user]", "only the tokens of this user")
    .action(oneShot(async () => (await import("../commands/token.ts")).list));
  clientCommand(token.command("delete"))
    .description("delete a token; its sessions and streams end")
    .argument("<user>", "the user who owns the token")
    .argument("<id>", "the token's id, as `token list` prints it")
    .action(oneShot(async () => (await import("../commands/token.ts")).remove));
  clientCommand(token.command("rotate-key"))
    .description("replace the key that signs tokens; all tokens and logins of all users become invalid")
    .action(oneShot(async () => (await import("../commands/token.ts")).rotateKey));
}

export function defineAuth(program: Command): void {
  const auth = group(program, "auth", "show your identity, and require credentials on loopback too");
  clientCommand(auth.command("status"))
    .description("show who you are, and what clients without credentials may do")
    .action(oneShot(async () => (await import("../commands/auth.ts")).status));
  clientCommand(auth.command("enable"))
    .description("require credentials from every client of every node")
    .action(oneShot(async () => (await import("../commands/auth.ts")).set.bind(undefined, "enable")));
  clientCommand(auth.command("disable"))
    .description("admit clients without credentials again, on nodes that listen on loopback")
    .action(oneShot(async () => (await import("../commands/auth.ts")).set.bind(undefined, "disable")));
}

export function defineKey(program: Command): void {
  const key = group(program, "key", "manage the access keys of S3 clients");
  clientCommand(key.command("create"))
    .description("create an access key; its secret is printed once")
    .argument("<user>", "the user who owns the key")
    .option("--id <id>", "import an existing key id; its secret is read from a prompt or stdin")
    .action(oneShot(async () => (await import("../commands/key.ts")).create));
  clientCommand(key.command("list"))
    .description("list the access keys, without their secrets")
    .argument("[user]", "only the keys of this user")
    .action(oneShot(async () => (await import("../commands/key.ts")).list));
  clientCommand(key.command("delete"))
    .description("delete an access key; requests signed with it are then rejected")
    .argument("<id>", "the key's id, as `key list` prints it")
    .action(oneShot(async () => (await import("../commands/key.ts")).remove));
}
