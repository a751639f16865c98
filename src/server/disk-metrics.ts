/** The metrics of each disk of a node that has `blobDirs`. */
import type { SampledMetric } from "../host/observers/sampled-metrics.ts";
import type { DiskStatus } from "../node/files/disks/disk-status.ts";

export function diskMetrics(disks: readonly DiskStatus[]): readonly SampledMetric[] {
  const gauge = (name: string, help: string, valueOf: (disk: DiskStatus) => number): SampledMetric => ({
    name,
    type: "gauge",
    help,
    samples: disks.map((disk) => ({ labels: { path: disk.path }, value: valueOf(disk) })),
  });
  return [
    gauge("althing_blob_disk_failed", "1 if a disk for blobs has failed.", ({ state }) => Number(state === "failed")),
    gauge("althing_blob_disk_bytes", "Size of the live blobs on a disk.", ({ blobBytes }) => blobBytes),
    gauge("althing_blob_disk_free_bytes", "Free space of a disk for blobs.", ({ freeBytes }) => freeBytes),
  ];
}
