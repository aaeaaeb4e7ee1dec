import type { DiskSpace } from '../runtime/files/files.js'

/** The disk as a store with `raftstore.capacity` sees it. @param capacityBytes  0: the whole disk */
export function withinCapacity<T extends DiskSpace>(disk: T, capacityBytes: number, usedBytes: () => number): T {
  if (capacityBytes === 0 || capacityBytes >= disk.capacityBytes) return disk
  return {
    ...disk,
    capacityBytes,
    availableBytes: Math.min(disk.availableBytes, Math.max(0, capacityBytes - usedBytes())),
  }
}

/**
 * Adds the store's share of a disk that `stores` stores use, so that sums over stores count the disk once.
 * @param own  the disk within the store's `raftstore.capacity`
 */
export function withShare(own: DiskSpace, disk: DiskSpace, stores: number): DiskSpace {
  if (stores <= 1) return own
  const part = (of: 'capacityBytes' | 'availableBytes'): number => Math.min(own[of], Math.floor(disk[of] / stores))
  return { ...own, share: { capacityBytes: part('capacityBytes'), availableBytes: part('availableBytes') } }
}
