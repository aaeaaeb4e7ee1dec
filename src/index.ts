/**
 * karst as a library: a client for a running cluster, and a whole cluster inside the caller's process for tests.
 *
 *   import { connect, startCluster } from 'karst'
 *
 *   const cluster = await startCluster()
 *   const client = await connect({ pd: cluster.pdAddresses })
 *   await client.raw.put('hello', 'world')
 */
import type { Cluster, ClusterOptions } from './server/cluster.js'

export * from './client/connect/client-exports.js'
export type { ClientSettings, Cluster, ClusterOptions, ClusterStore } from './server/cluster.js'
export { StartupError } from './runtime/process/startup-error.js'
export type { StartupCode } from './runtime/process/startup-error.js'

/**
 * Starts PD and stores on loopback in this process, and resolves when the cluster serves requests. The first call loads the server,
 * and compiles the storage addon if there is no build yet. Where that is not possible, as on macOS and Windows, a cluster in memory
 * runs without the addon, and serves no gRPC.
 */
export async function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  return await (await import('./server/cluster-loader.js')).loadAndStartCluster(options)
}
