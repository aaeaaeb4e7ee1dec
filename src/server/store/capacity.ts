import type { DiskSpace } from '../data/files.js'

/** The disk as a store with `raftstore.capacity` sees it. @param capacityBytes  0: the whole disk */
export function withinCapacity<T extends DiskSpace>(disk: T, capacityBytes: number, usedBytes: () => number): T {
  if (capacityBytes === 0 || capacityBytes >= disk.capacityBytes) return disk
  return { ...disk, capacityBytes, availableBytes: Math.min(disk.availableBytes, Math.max(0, capacityBytes - usedBytes())) }
}
