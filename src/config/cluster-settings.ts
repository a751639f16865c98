/**
 * The settings that apply to a whole cluster and change while it runs: their names, types, ranges and defaults.
 * `docs/reference/settings.md` is the user documentation.
 * Leaves  storing and replicating them to `coordination/replicated-settings.ts`, and the options of one node to
 *         `node-config.ts`.
 * Source  design/consensus.md#the-directory.
 */
import { choiceSetting, durationSetting, optionalDurationSetting, type Setting } from "./setting-types.ts";

/** The value of each setting. Durations are in milliseconds. */
export interface SettingValues {
  readonly "backup.busy_percent": number;
  readonly "gc.file_history": number;
  readonly "gc.history": number;
  readonly "replication.dead_node_timeout": number;
  readonly "replication.factor": 1 | 3 | 5;
  readonly "restore.hold": "off" | "on";
  readonly "s3.presigned_urls_v2": "off" | "on";
  /** −1: off. */
  readonly "scrub.interval": number;
  readonly "scrub.mib_per_second": number;
  /** −1: off. */
  readonly "sql.log_min_duration_statement": number;
  readonly "sql.max_prepared_transactions": number;
}

export type SettingName = keyof SettingValues;

export const clusterSettings: { readonly [Name in SettingName]: Setting<SettingValues[Name]> } = {
  "backup.busy_percent": choiceSetting({
    default: 25,
    values: [10, 25, 50, 100],
    description: "the share of time in which a node that serves clients works on a backup",
  }),
  "gc.file_history": durationSetting({
    default: "0",
    min: "0",
    max: "30d",
    description: "how long the contents of overwritten and deleted files are retained for branches of a past time",
  }),
  "gc.history": durationSetting({
    default: "10m",
    min: "10m",
    max: "30d",
    description: "how long overwritten and deleted rows can be read with AS OF SYSTEM TIME",
  }),
  "replication.dead_node_timeout": durationSetting({
    default: "5m",
    min: "10s",
    max: "30d",
    description: "how long a node is unreachable before its data is re-replicated",
  }),
  "replication.factor": choiceSetting({
    default: 3,
    values: [1, 3, 5],
    description: "the number of copies of each tablet and blob",
  }),
  "restore.hold": choiceSetting({
    default: "off",
    values: ["off", "on"],
    description: "whether lifecycle rules and the deadlines of restored sagas wait; a restore turns it on",
  }),
  "s3.presigned_urls_v2": choiceSetting({
    default: "off",
    values: ["off", "on"],
    description: "whether S3 accepts presigned URLs of Signature Version 2, which sign only a part of the request",
  }),
  "scrub.interval": {
    ...optionalDurationSetting({ min: "1m", max: "365d", description: "the pause between two scrubs of all tablets" }),
    default: 24 * 3_600_000,
  },
  "scrub.mib_per_second": choiceSetting({
    default: 8,
    values: [1, 2, 4, 8, 16, 32, 64, 128],
    description: "how fast a node reads a tablet for the scrub",
  }),
  "sql.log_min_duration_statement": optionalDurationSetting({
    min: "0",
    max: "1d",
    description: "SQL statements that run at least this long are logged",
  }),
  "sql.max_prepared_transactions": choiceSetting({
    default: 100,
    values: [0, 10, 100, 1_000],
    description: "how many transactions may wait for COMMIT PREPARED; 0 disables PREPARE TRANSACTION",
  }),
};

export const isSettingName = (name: string): name is SettingName => Object.hasOwn(clusterSettings, name);

/** The settings as one node knows them. A change reaches the nodes at slightly different times. */
export interface ClusterSettings {
  /** Reads local memory, and is cheap enough for every request. */
  get<Name extends SettingName>(name: Name): SettingValues[Name];
  /** Calls `listener` after any setting has changed. Returns a function that removes the listener. */
  onChange(listener: () => void): () => void;
}

/** Every setting has its default, and none ever changes. */
export const defaultSettings: ClusterSettings = {
  get: (name) => clusterSettings[name].default,
  onChange: () => () => undefined,
};
