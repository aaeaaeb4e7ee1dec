/** A client process of `karst bench scale-out`. Its load runs until it is stopped, and can be read meanwhile. */
import { defaultTimeoutMs } from '../../src/client/client.js'
import { openClientEnv } from '../../src/client/connect/client-env.js'
import { commandTls } from '../../src/security/command-tls.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { connectFrom } from '../../src/sim/cluster/connect-from.js'
import { inParallel } from '../harness/processes.js'
import { clientTarget, valueMaker } from '../systems/client-target.js'
import { keyOf } from '../workloads/workloads.js'
import type { LoadCommand, LoadCounts, LoadJob } from './clients.js'
import { countReceived, countSent } from './messages.js'
import { workloadOf } from './rows.js'

const [pd = '', seed, valueBytes, keyspace] = process.argv.slice(2)
const fill = { batchKeys: 200, lanes: 4 }
const makeValue = valueMaker(Number(valueBytes), 'scale-out', Number(seed))
const counts: { done: number; failed: number; storeMessages: number; firstError: string | undefined } = {
  done: 0,
  failed: 0,
  storeMessages: 0,
  firstError: undefined,
}
const load = { isRunning: false, lanes: [] as Promise<void>[] }
let jobs = 0

const { env } = openClientEnv({ name: 'bench', log: noLog, tls: commandTls() })
const dial = env.network.dial.bind(env.network)
const countMessage = (): void => void counts.storeMessages++
env.network.dial = (address, handler) =>
  address === pd ? dial(address, handler) : countSent(dial(address, countReceived(handler, countMessage)), countMessage)

const client = connectFrom(env, [pd], { keyspace: Number(keyspace), pdTimeoutMs: defaultTimeoutMs })
const target = clientTarget(client, makeValue)

async function writeRecords({ row, records }: LoadJob): Promise<void> {
  await inParallel(Math.ceil(records / fill.batchKeys), fill.lanes, async batch => {
    const first = batch * fill.batchKeys
    const keys = Array.from({ length: Math.min(fill.batchKeys, records - first) }, (_, at) => keyOf(first + at))
    await target.run(row === 'txn' ? { kind: 'txn', does: 'write', keys } : { kind: 'batchPut', keys })
  })
}

function start({ row, records, inFlight }: LoadJob): void {
  const next = workloadOf(row).make({ records, seed: 1_000 * Number(seed) + jobs++, scanRows: 1 })
  // The client of gets takes as much CPU time as the stores, so it draws its keys beforehand and calls the library directly.
  const keys =
    row === 'get' ? Array.from({ length: records }, () => Buffer.from((next() as { readonly key: string }).key)) : []
  let drawn = 0
  load.isRunning = true
  load.lanes.push(
    ...Array.from({ length: inFlight }, async () => {
      while (load.isRunning) {
        try {
          if (row !== 'get') await target.run(next())
          else if ((await client.raw.get(keys[drawn++ % records]!)) === undefined) throw new Error('a key is missing')
          counts.done++
        } catch (error) {
          counts.failed++
          counts.firstError ??= `${String(error)} (${process.uptime().toFixed(0)} s after the cluster's start)`
        }
      }
    }),
  )
}

async function obey(command: LoadCommand): Promise<LoadCounts> {
  if (command.kind === 'fill') await writeRecords(command.job)
  if (command.kind === 'start') start(command.job)
  if (command.kind === 'stop') {
    load.isRunning = false
    await Promise.all(load.lanes.splice(0))
  }
  return counts
}

process.on('SIGINT', () => {}) // The benchmark stops this process; Ctrl-C reaches the whole group.
process.on('disconnect', () => process.exit(0))
process.on('message', (command: LoadCommand) => void obey(command).then(now => process.send!(now)))
