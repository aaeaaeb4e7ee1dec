import type { RegisterLine } from '../linearizability/operations.js'
import { checkRegister } from '../linearizability/register.js'
import { runRegister } from '../register-workload.js'
import { classify } from '../waiting.js'
import { expect, type CaseCluster } from './api.js'
import { CaseDriver } from './driver.js'
import { playRounds } from './rounds.js'
import { scripts } from './scripts.js'
import { has, shortLogEntries, storeCount, type CaseName } from './table.js'

/** Runs one case on a newly started cluster. Rejects with CaseFailure. */
export async function playCase(cluster: CaseCluster, name: CaseName): Promise<void> {
  const driver = new CaseDriver(cluster)
  await driver.until(
    `${storeCount} voters`,
    async () => (await driver.regions())[0]!.peers.filter(peer => peer.role === 'voter').length === storeCount,
  )
  // Pause scheduling, or PD would restore the replicas that a case removes.
  await driver.insist('a pause of scheduling', () =>
    cluster.client.pd.changeScheduling({ action: 'pause', scheduler: 'all' }),
  )
  await besideRegister(cluster, () => scripts[name]?.(driver) ?? playRounds(driver, name))
  await driver.converged()
  if (!has(name, 'snapshots')) return
  await driver.until('logs of at most twice their limit', async () =>
    (await driver.replicas()).every(({ firstIndex, lastIndex }) => lastIndex - firstIndex < 2 * shortLogEntries),
  )
}

/** Runs `story` while two more clients share one key, and checks that their history is linearizable. */
async function besideRegister(
  { client: { raw }, random, sleep, thinkMs }: CaseCluster,
  story: () => Promise<void>,
): Promise<void> {
  const lines: RegisterLine[] = []
  const signal = { aborted: false }
  const register = runRegister({
    clients: [raw, raw],
    keys: ['register'],
    recorder: {
      record: line => {
        lines.push(line)
      },
    },
    classify,
    random,
    signal,
    thinkMs,
    sleep,
  })
  await Promise.all([
    register,
    story().finally(() => {
      signal.aborted = true
    }),
  ])
  const { findings } = checkRegister(lines, { order: 'byIndex' })
  expect(findings.length === 0, findings.map(finding => finding.text).join('\n'))
}
