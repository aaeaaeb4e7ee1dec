/** The TypeScript client in a process of its own, so that its CPU time is counted apart from the servers' and the benchmark's. */
import { openConnection } from '../../src/client/connect/connection.js'
import type { Isolation } from '../../src/client/txn/txn-options.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { commandTls } from '../../src/security/command-tls.js'
import type { RunSettings } from '../harness/subject.js'
import { runLoad } from '../workloads/load.js'
import { findWorkload } from '../workloads/workloads.js'
import { clientTarget, valueMaker } from './client-target.js'

/** The process responds with the run's `LoadFigures`. */
export interface ClientJob extends Omit<RunSettings, 'signal'> {
  readonly work: string
  readonly inFlight: number
}

const [address = '', keyspace, isolation] = process.argv.slice(2)
const { client } = openConnection({
  name: 'bench',
  log: noLog,
  pdAddresses: address.split(','),
  keyspace: Number(keyspace),
  tls: commandTls(),
  isolation: isolation as Isolation,
})

process.on('SIGINT', () => {}) // The benchmark stops this process; Ctrl-C reaches the whole group.
process.on('disconnect', () => process.exit(0))
process.on('message', (job: ClientJob) => {
  const next = findWorkload(job.work)!.make(job)
  const target = clientTarget(client, valueMaker(job.valueBytes, job.stamp, job.seed))
  void runLoad(() => target.run(next()), job).then(figures => process.send!(figures))
})
