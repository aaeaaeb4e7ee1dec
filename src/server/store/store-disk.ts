import { join } from 'node:path'
import type { Env } from '../../common/env.js'
import type { Labels } from '../../meta/labels.js'
import { diskLabel, nodeLabel } from '../../meta/nodes.js'
import type { StoreMeta } from '../../wire/messages.js'
import { diskIdOf } from '../../runtime/files/files.js'
import type { StoreStorage } from '../../datadir/storage.js'

const diskSpaceMs = 1_000

function nodeLabelsOf(nodeId: string, folder: string | undefined): Labels {
  if (nodeId === '') return {}
  return { [nodeLabel]: nodeId, ...(folder !== undefined && { [diskLabel]: diskIdOf(join(folder, 'db'), nodeId) }) }
}

type DiskSpace = ReturnType<NonNullable<StoreStorage['diskSpace']>>

export interface StoreDisk {
  /** The labels that name the store's node and disk; empty for a store outside `karst node`. */
  readonly labels: Labels
  /** It is cached, because querying the file system can be slow. Absent for a store in memory. */
  readonly space?: (isFresh?: boolean) => DiskSpace
}

/** @param otherStores  the cluster's other stores, of which some may share the disk */
export function storeDisk(
  { clock }: Env,
  nodeId: string,
  { folder, diskSpace }: StoreStorage,
  otherStores: () => readonly StoreMeta[],
): StoreDisk {
  const labels = nodeLabelsOf(nodeId, folder)
  if (diskSpace === undefined) return { labels }
  const disk = labels[diskLabel]
  const storesOnDisk = (): number =>
    disk === undefined ? 1 : 1 + otherStores().filter(store => store.labels[diskLabel] === disk).length
  let cached: (DiskSpace & { readonly atMs: number; readonly storesOnDisk: number }) | undefined
  const space = (isFresh = false): DiskSpace => {
    const nowMs = clock.monotonicMs()
    if (isFresh || cached === undefined || nowMs - cached.atMs >= diskSpaceMs) {
      const stores = storesOnDisk()
      cached = { atMs: nowMs, storesOnDisk: stores, ...diskSpace(stores) }
    }
    return cached
  }
  return { labels, space }
}
