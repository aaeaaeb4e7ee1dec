import t from 'tap'
import type { Cluster, KarstClient } from '../../../src/index.js'
import { startCluster, type ClusterOptions } from '../../../src/server/cluster.js'
import { openConnection, type ConnectionOptions } from '../../../src/client/connect/connection.js'
import { noLog } from '../../../src/runtime/process/logging.js'

export const text = (bytes: Uint8Array | undefined): string | undefined => bytes && Buffer.from(bytes).toString()

export async function oneStore(options: ClusterOptions = {}): Promise<Cluster> {
  const cluster = await startCluster({ stores: 1, ...options })
  t.teardown(() => cluster.close())
  return cluster
}

/** A client whose warnings are collected. Process warnings would be emitted only for the first client that makes a mistake. */
export function warnedClient(
  cluster: Cluster,
  options: Partial<ConnectionOptions> = {},
): { client: KarstClient; warnings: string[] } {
  const warnings: string[] = []
  const { client } = openConnection({
    name: 'client',
    log: noLog,
    pdAddresses: cluster.pdAddresses,
    timeoutMs: 60_000,
    onWarning: (_, warning) => warnings.push(warning),
    ...options,
  })
  t.teardown(() => client.close())
  return { client, warnings }
}

/** The process warnings that `run` causes. */
export async function processWarningsOf(run: () => unknown): Promise<string[]> {
  const warnings: string[] = []
  const others = process.listeners('warning')
  const listener = ({ name, message }: Error): void => {
    if (name === 'KarstWarning') warnings.push(message)
  }
  process.removeAllListeners('warning').on('warning', listener)
  try {
    await run()
    await new Promise(resolve => setImmediate(resolve))
  } finally {
    process.off('warning', listener)
    for (const other of others) process.on('warning', other)
  }
  return warnings
}

export const ordersDefinition = {
  name: 'orders',
  columns: { id: 'integer', tenant: 'text', old: 'boolean', quantity: 'integer', code: 'text?' },
  primaryKey: ['id'],
  indexes: { byCode: { columns: ['code'], unique: true }, byTenant: { columns: ['tenant'] } },
} as const

export const orderOf = (id: number) => ({
  id,
  tenant: id % 2 === 0 ? 'a' : 'b',
  old: id % 4 < 2,
  quantity: 0,
  code: `c${id}`,
})
