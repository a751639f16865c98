/**
 * The cluster settings on one node. Each setting that an operator has set is an entry of the directory, so it is
 * replicated with the meta group and read from memory.
 * Leaves  the names, types and defaults to `config/cluster-settings.ts`.
 * Source  design/consensus.md#the-directory.
 *
 * settings/always-valid. `get` returns only values that the setting's type accepts. Invalid input is rejected before
 *     it is stored, and a stored value that this build does not accept counts as the default.
 */
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { suggest } from "../base/suggest.ts";
import {
  type ClusterSettings,
  clusterSettings,
  isSettingName,
  type SettingName,
  type SettingValues,
} from "../config/cluster-settings.ts";
import type { Setting } from "../config/setting-types.ts";
import type { Directory } from "./directory.ts";

export const SETTING_PREFIX = "setting/";

/** A setting for operators. Values are in their canonical text. */
export interface SettingInfo {
  readonly name: SettingName;
  readonly value: string;
  readonly default: string;
  /** False: it follows the default. */
  readonly isSet: boolean;
  readonly expected: string;
  readonly description: string;
}

/** settings/always-valid. Reads a setting from a directory, which need not belong to a running node. */
export function storedSetting<Name extends SettingName>(
  directory: Pick<Directory, "get">,
  name: Name,
): SettingValues[Name] {
  const entry = directory.get(SETTING_PREFIX + name);
  const setting = clusterSettings[name];
  return (entry === undefined ? undefined : setting.parse(fromUtf8(entry.bytes))) ?? setting.default;
}

export class ReplicatedSettings implements ClusterSettings {
  readonly #directory: Directory;
  #values: { -readonly [Name in SettingName]?: SettingValues[Name] } = {};
  /** The version of the directory that `#values` was read from. */
  #version = -1;

  constructor(directory: Directory) {
    this.#directory = directory;
  }

  get<Name extends SettingName>(name: Name): SettingValues[Name] {
    const { version } = this.#directory;
    if (version !== this.#version) {
      this.#values = {};
      this.#version = version;
    }
    const value = this.#values[name] ?? storedSetting(this.#directory, name);
    this.#values[name] = value;
    return value;
  }

  onChange(listener: () => void): () => void {
    const versions = (): string =>
      this.#directory
        .list(SETTING_PREFIX)
        .map(({ version }) => version)
        .join();
    let seen = versions();
    return this.#directory.onChange(() => {
      const before = seen;
      seen = versions();
      if (seen !== before) listener();
    });
  }

  /** All settings by name, with every change that was acknowledged before the call. Fails as `Directory.refresh`. */
  async list(): Promise<readonly SettingInfo[]> {
    await this.#directory.refresh();
    return NAMES.map((name) => this.#describe(name));
  }

  /** Fails with NOT_FOUND, or as `Directory.refresh`. */
  async show(name: string): Promise<SettingInfo> {
    const known = knownName("read", name);
    await this.#directory.refresh();
    return this.#describe(known);
  }

  /** Resolves when this node has the new value. Fails with NOT_FOUND, REQUEST_INVALID, or as `Directory.update`. */
  async set(name: string, text: string): Promise<SettingInfo> {
    const known = knownName("change", name);
    const setting: Setting<unknown> = clusterSettings[known];
    const value = setting.parse(text);
    if (value === undefined) {
      const message = `Cannot set ${known} to "${text.slice(0, QUOTED_MAX)}": it must be ${setting.expected}; nothing was changed`;
      throw new AlthingError("REQUEST_INVALID", message);
    }
    return await this.#store(known, utf8(setting.format(value)));
  }

  /** Returns a setting to its default. Fails as `set`. */
  async reset(name: string): Promise<SettingInfo> {
    return await this.#store(knownName("reset", name), undefined);
  }

  async #store(name: SettingName, bytes: Uint8Array | undefined): Promise<SettingInfo> {
    await this.#directory.update({ expect: [], changes: [{ name: SETTING_PREFIX + name, bytes }] });
    return this.#describe(name);
  }

  #describe(name: SettingName): SettingInfo {
    const setting: Setting<unknown> = clusterSettings[name];
    return {
      name,
      value: setting.format(this.get(name)),
      default: setting.format(setting.default),
      isSet: this.#directory.get(SETTING_PREFIX + name) !== undefined,
      expected: setting.expected,
      description: setting.description,
    };
  }
}

const NAMES = Object.keys(clusterSettings).filter(isSettingName).sort();
const QUOTED_MAX = 64;

function knownName(action: string, name: string): SettingName {
  if (isSettingName(name)) return name;
  const quoted = name.slice(0, QUOTED_MAX);
  const similar = suggest(quoted, NAMES);
  const next = similar === undefined ? "`althing setting list` shows all" : `did you mean ${similar}?`;
  throw new AlthingError("NOT_FOUND", `Cannot ${action} the setting ${quoted}: there is no such setting; ${next}`);
}
