import type { StoreStats } from '../../../wire/messages.js'

export interface SpaceConfig {
  /** `low-space-ratio`: a store whose disk is fuller than this gets no more replicas. */
  readonly lowSpaceRatio: number
}

const gibibyte = 2 ** 30
/** As in TiKV's PD: a store with fewer regions on a disk with more free bytes than this is not low on space, whatever its size. */
const youngRegionsMax = 30
const youngBytesMin = 8 * gibibyte

/** The disk figures of a store's heartbeat. A capacity of 0 means unknown. */
export type StoreSpace = Pick<StoreStats, 'capacityBytes' | 'availableBytes' | 'reserveBytes' | 'isDiskFull'> & {
  /** The number of stores on its disk, each of which reports an equal share of it. Default: 1. */
  readonly storesOnDisk?: number
}

export const noSpaceKnown: StoreSpace = { capacityBytes: 0, availableBytes: 0, reserveBytes: 0, isDiskFull: false }

export function isLowSpace(space: StoreSpace, regions: number, config: SpaceConfig): boolean {
  if (space.isDiskFull) return true
  const { capacityBytes, availableBytes, reserveBytes, storesOnDisk = 1 } = space
  if (capacityBytes === 0) return false
  if (availableBytes < 2 * reserveBytes) return true
  if (regions < youngRegionsMax && availableBytes * storesOnDisk > youngBytesMin) return false
  return availableBytes < (1 - config.lowSpaceRatio) * capacityBytes
}

/** True if a replica of this size fits without using the reserve. */
export function hasSpaceFor(space: StoreSpace, regionBytes: number): boolean {
  return space.capacityBytes === 0 || space.availableBytes - space.reserveBytes >= regionBytes
}

export const spaceText = ({ availableBytes }: StoreSpace): string =>
  `${(availableBytes / gibibyte).toFixed(1)} GiB free`
