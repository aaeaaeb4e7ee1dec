import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { BenchError } from '../harness/figures.js'
import { run, runLoader } from './native-load.js'
import type { Driver } from '../harness/subject.js'
import { hasCommand } from '../harness/tools.js'
import { isTxn } from '../workloads/workloads.js'

/** It shares the module, and so the pinned versions, of the judge of the same client. */
const moduleFolder = fileURLToPath(new URL('../../../test/compat/client-go/', import.meta.url))
const program = fileURLToPath(new URL('../../native/go-load', import.meta.url))
const buildSecondsMax = 1_200
/** Drawn here, so that all clients run the same workloads. */
const operationsDrawn = 30_000

/** Minutes from an empty cache, a second afterwards. */
export async function buildGoLoader(signal: AbortSignal): Promise<void> {
  if (!hasCommand('go')) throw new BenchError('--client go needs Go 1.23 or later: https://go.dev/dl')
  await run('go', ['build', '-C', moduleFolder, '-o', program, './load'], buildSecondsMax, signal)
}

/** Transactions by the Go clients of others: TiKV's at karst's gRPC doors, etcd's own at etcd. */
export const goDriver = (system: 'karst' | 'etcd', address: () => Promise<string>): Driver => ({
  client: '1 process, Go', sharing: 'go',
  skips: ({ work, rate }) => isTxn(work) && work.name !== 'txn-row' && rate === 0 ? undefined : 'Go runs only optimistic transactions in a closed loop',
  run: async ({ work, inFlight }, settings) => {
    const { seconds, valueBytes, signal } = settings
    const operations = Array.from({ length: operationsDrawn }, work.make(settings))
    const plan = { system, address: await address(), seconds, inFlight, valueBytes, operations }
    return await runLoader(program, folder => {
      writeFileSync(join(folder, 'plan'), JSON.stringify({ ...plan, latencies: join(folder, 'latencies') }))
      return [join(folder, 'plan')]
    }, seconds, signal)
  },
})
