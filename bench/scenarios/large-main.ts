/** The client of `karst bench large`, in a process of its own, whose memory is looked at. One argument: a LargeJob as JSON. */
import { noLog } from '../../src/runtime/process/logging.js'
import { openConnection } from '../../src/client/connect/connection.js'
import { valueMaker } from '../systems/client-target.js'
import type { LargeJob, LargeAnswer } from './large.js'
import { stampOf } from '../workloads/templates.js'
import { keyOf } from '../workloads/workloads.js'

process.on('disconnect', () => process.exit(0))
const { pd, keyspace, records, valueBytes, seed } = JSON.parse(process.argv[2] ?? '{}') as LargeJob
const say = (answer: LargeAnswer): void => {
  process.send?.(answer)
}
const { client } = openConnection({ name: 'bench', log: noLog, pdAddresses: pd, keyspace, timeoutMs: 60_000 })
const makeValue = valueMaker(valueBytes, stampOf(1), seed)

try {
  const txn = client.beginLarge()
  for (let at = 0; at < records; at++) await txn.put(keyOf(at), makeValue())
  say('written')
  await txn.commit()
  say('committed')
} catch (error) {
  say({ error: String(error) })
}
// Its memory is measured until it is killed.
process.on('message', () => {})
