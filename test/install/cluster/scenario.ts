/** Follows docs/deploy/cluster.md on four hosts and an operator's machine. main.ts starts it in a network and mount namespace of its own. */
import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from '../../../src/index.js'
import { boot, deployFirst, prepare, useServices } from './first-steps.js'
import { Load } from './load.js'
import {
  addHost,
  checkPorts,
  loseHost,
  recoverFolder,
  removeHost,
  restoreIntoOldCluster,
  withdrawKeys,
} from './loss-steps.js'
import {
  clusterPath,
  first,
  folder,
  founders,
  fourth,
  loads,
  machines,
  ok,
  operator,
  pemOf,
  second,
  serveBucket,
  skipped,
} from './site.js'
import { SqlLoad } from './sql-load.js'
import {
  addDisk,
  deployWrongSettings,
  expire,
  reinstall,
  renew,
  restart,
  rollBack,
  stopAndStart,
  takeBackSettings,
  upgrade,
} from './storage-steps.js'
import { addTenants, loseSite } from './tenant-steps.js'

type Step = () => Promise<void>

const [firstStep, lastStep] = process.argv.slice(4) as [string, string]
const underBothLoads = [rollBack, upgrade, loseHost, addHost, removeHost, addDisk, restart, renew, reinstall]
/** A full disk fails requests of the key-value client, and its certificate ends with the lost CA. */
const underSqlLoad = [...underBothLoads, deployWrongSettings, takeBackSettings, recoverFolder]
const steps = [
  prepare,
  deployFirst,
  useServices,
  ...underSqlLoad,
  expire,
  stopAndStart,
  checkPorts,
  withdrawKeys,
  restoreIntoOldCluster,
  addTenants,
  loseSite,
]

async function startLoad(): Promise<Load> {
  const pem = (name: string): string => join(operator.root, `${clusterPath}/tls/${name}.pem`)
  const tls = { caPath: pem('ca'), certPath: pem('app'), keyPath: pem('app-key') }
  return new Load(await connect({ pd: founders.map(host => `${host.address}:2379`), tls, timeoutMs: 30_000 }))
}

/** The application keeps its CAs while the operator's folder is lost. */
function startSqlLoad(): Promise<SqlLoad> {
  let ca = second.read('/etc/karst/tls/ca.pem')
  const currentCa = (): string => (ca = existsSync(join(operator.root, clusterPath, 'tls/ca.pem')) ? pemOf('ca') : ca)
  return Promise.resolve(
    new SqlLoad(
      [first, second, fourth].map(host => host.address),
      currentCa,
      join(folder, 'machines/acknowledged'),
    ),
  )
}

/** Runs a load from the first of its steps that is taken to the last. */
const spans: {
  readonly during: readonly Step[]
  readonly start: () => Promise<Load | SqlLoad>
  load?: Load | SqlLoad
}[] = [
  { during: underBothLoads, start: startLoad },
  { during: underSqlLoad, start: startSqlLoad },
]

const topologyPath = join(operator.root, clusterPath, 'topology.toml')
/** A step that fails gets it back, so that it can be taken again. */
let topologyBefore: string | undefined

async function take(step: Step, isLast: boolean): Promise<void> {
  console.log(`# ${step.name}`)
  const own = spans.filter(({ during }) => during.includes(step))
  for (const span of own) loads.add((span.load ??= await span.start()))
  topologyBefore = existsSync(topologyPath) ? readFileSync(topologyPath, 'utf8') : undefined
  if (skipped.includes(step.name)) console.log('skipped')
  else await step()
  for (const { load } of own.filter(({ during }) => isLast || step === during.at(-1))) {
    loads.delete(load!)
    await ok(`no acknowledged write is lost: ${await load!.finish()}`)
  }
}

const saveBucket = await serveBucket()

async function killMachines(): Promise<void> {
  const seconds = machines.reduce((sum, machine) => sum + machine.cpuSeconds, 0)
  await Promise.all(machines.map(machine => machine.kill()))
  saveBucket()
  console.log(`the machines have used ${Math.round(seconds)} CPU s`)
}

/** A signal makes the running step fail, so both ask for it. */
let killed: Promise<void> | undefined
const destroy = (): Promise<void> => (killed ??= killMachines())

for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void destroy().finally(() => process.exit(1)))
const indexOf = (name: string): number => steps.findIndex(step => step.name === name)
const from = firstStep === '' ? 0 : indexOf(firstStep)
const to = lastStep === '' ? steps.length - 1 : indexOf(lastStep)
try {
  assert.ok(from >= 0 && to >= from, `the steps are ${steps.map(step => step.name).join(', ')}`)
  if (from > indexOf('loseHost') && from <= indexOf('removeHost')) first.connect(false)
  if (from > 0) await boot()
  for (const step of steps.slice(from, to + 1)) await take(step, step === steps[to])
} catch (error) {
  process.exitCode = 1
  if (topologyBefore !== undefined && existsSync(topologyPath)) writeFileSync(topologyPath, topologyBefore)
  for (const host of machines.slice(0, 4)) {
    const journal = await host
      .shell('journalctl --no-pager --lines 15 --unit "karst-*" | cut -c 1-400')
      .catch(() => ({ text: '' }))
    console.error(journal.text)
  }
  console.error(error)
} finally {
  await destroy()
  process.exit()
}
