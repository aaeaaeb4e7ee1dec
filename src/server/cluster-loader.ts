/** Decides whether a cluster in this process has the addon. That must be known before the server's modules are loaded. */
import { SetupError, tryAddon } from '#first-use'
import { processWarnings } from '../client/connect/process-warnings.js'
import type { Cluster, ClusterOptions } from './cluster.js'

/** A longer reason is a compiler's output, which the warning leaves to `karst setup`. */
const reasonCharsMax = 1_000

/** @throws SetupError if the options need the addon, and it cannot be had */
export async function loadAndStartCluster(options: ClusterOptions): Promise<Cluster> {
  const reason = tryAddon()
  if (reason !== undefined) {
    if (options.dataDir !== undefined)
      throw new SetupError(
        `dataDir of startCluster needs the storage addon. Leave it out to keep the data in memory, or fix this: ${reason}`,
      )
    const shown = reason.length > reasonCharsMax ? `${reason.split('\n')[0]}. \`karst setup\` prints the rest` : reason
    processWarnings.warn(
      'KARST_NO_ADDON',
      "this cluster runs in memory without the storage addon. It serves karst's client, but not gRPC for TiDB and TiKV's clients. " +
        `The reason: ${shown}`,
    )
  }
  return await (await import('./cluster.js')).startCluster(options)
}
