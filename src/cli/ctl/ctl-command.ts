/** `karst ctl`: registers the subcommands that inspect and manage a cluster. */
import type { Command } from 'commander'
import { physicalOf, storeId } from '../../common/ids.js'
import { silentStores } from '../../health/silent-stores.js'
import { diskLabel } from '../../meta/nodes.js'
import type { StoreMeta } from '../../wire/messages.js'
import { addressesOption, durationOption } from '../arguments.js'
import { countRegions, idOption, mustStore, onCluster } from './ctl-cluster.js'
import { addCanStop } from './ctl-can-stop.js'
import { addCompact } from './ctl-compact.js'
import { addConfig } from './ctl-config.js'
import { addKeyspaces } from './ctl-keyspace.js'
import { addDeclareRewind } from './ctl-declare-rewind.js'
import { addEncryption } from './ctl-encryption.js'
import { addEvents } from './ctl-events.js'
import { addGc } from './ctl-gc.js'
import { addGrants } from './ctl-grant.js'
import { addHelp } from './ctl-help.js'
import { addOperators } from './ctl-operator.js'
import { addMembers } from './ctl-member.js'
import { addNodes } from './ctl-node.js'
import { addPlacement, addStoreLabels } from './ctl-placement.js'
import { addRecoverPd } from './ctl-recover-pd.js'
import { addLock } from './ctl-lock.js'
import { addMvcc } from './ctl-mvcc.js'
import { addRegions } from './ctl-region.js'
import { addFeed } from './ctl-feed.js'
import { addResolved } from './ctl-resolved.js'
import { addScheduling } from './ctl-scheduler.js'
import { addSlow } from './ctl-slow.js'
import { addStatus, stateText } from './ctl-status.js'
import { addStoreLifecycle, obstaclesOf } from './ctl-store-lifecycle.js'
import { addUnsafeRecover, adviseUnsafeRecovery } from './ctl-unsafe-recover.js'
import { printJson, printLine, printTable } from '../output.js'
import { timeoutHelp } from '../time-limit.js'

export function register(program: Command): void {
  const ctl = program.command('ctl').description('inspect and manage a cluster')
  addStatus(ctl)
  addEvents(ctl)
  addNodes(ctl)
  addCanStop(ctl)
  addStores(ctl)
  addRegions(ctl)
  addMembers(ctl)
  addMvcc(ctl)
  addLock(ctl)
  addSlow(ctl)
  addGc(ctl)
  addGrants(ctl)
  addKeyspaces(ctl)
  addPlacement(ctl)
  addScheduling(ctl)
  addResolved(ctl)
  addFeed(ctl)
  addCompact(ctl)
  addConfig(ctl)
  addEncryption(ctl)
  addTso(ctl)
  addOperators(ctl)
  addUnsafeRecover(ctl)
  addDeclareRewind(ctl)
  addCommonOptions(ctl)
  addRecoverPd(ctl)
  addHelp(ctl)
}

function addCommonOptions(command: Command): void {
  for (const child of command.commands) {
    addCommonOptions(child)
    child
      .option('--pd <addresses>', 'PD client addresses (host:port, comma-separated)', addressesOption, [
        '127.0.0.1:2379',
      ])
      .option('--timeout <duration>', timeoutHelp, durationOption, 10_000)
      .option('--json', 'print one JSON object on stdout')
    if (child.options.some(option => option.long === '--cluster-secret-file')) continue
    child.option(
      '--cluster-secret-file <path>',
      "the nodes' cluster secret; required for changes unless PD is reached over loopback",
    )
  }
}

const storeJson = (store: StoreMeta): Record<string, unknown> => ({
  id: store.storeId,
  address: store.address,
  statusAddress: store.statusAddress,
  state: store.state,
  labels: store.labels,
  version: store.version,
  startedAt: new Date(store.startedAtWallMs).toISOString(),
})

const labelsText = (labels: Readonly<Record<string, string>>): string =>
  Object.entries(labels)
    .filter(([name]) => name !== diskLabel)
    .map(([name, value]) => `${name}=${value}`)
    .join(',')

function addStores(ctl: Command): void {
  const store = ctl
    .command('store')
    .description('list all stores, or show one')
    .argument('[id]', 'store id', idOption)
    .action(async (id: number | undefined, _options: unknown, command: Command) => {
      await onCluster(command, async (connection, options) => {
        const { pd } = connection
        const [all, counts] = await Promise.all([pd.getStores(), countRegions(pd)])
        const stores = id === undefined ? all : [mustStore(all, id)]
        const silent = new Set<number>((await silentStores(connection, stores)).map(one => one.storeId))
        const rows = stores.map(one => ({
          ...storeJson(one),
          answers: one.state === 'tombstone' ? null : !silent.has(one.storeId),
          leaders: counts.get(one.storeId)?.leaders ?? 0,
          regions: counts.get(one.storeId)?.regions ?? 0,
        }))
        if (options.json) printJson({ stores: rows })
        else {
          printTable(
            ['id', 'address', 'state', 'leaders', 'regions', 'labels', 'started'],
            stores.map((one, at) => [
              one.storeId,
              one.address,
              stateText(one, silent),
              rows[at]?.leaders,
              rows[at]?.regions,
              labelsText(one.labels),
              new Date(one.startedAtWallMs).toISOString(),
            ]),
          )
        }
      })
    })
  addStoreLabels(store)
  addStoreLifecycle(store)
  const states = [
    ['offline', "start moving a store's replicas to other stores"],
    ['up', 'return an offline store to service'],
    ['tombstone', 'remove an offline store permanently'],
  ] as const
  for (const [state, about] of states) {
    const child = store.command(`${state} <id>`).description(about)
    if (state === 'tombstone')
      child.option('--force', 'proceed even if replicas are lost; without it, PD reports what would be lost')
    child.action(async (text: string, given: { readonly force?: true }, command: Command) => {
      const id = idOption(text)
      await onCluster(command, async ({ pd }, options) => {
        const known = mustStore(await pd.getStores(), id)
        await pd.putStore({ ...known, storeId: storeId(id), state }, state === 'up' || given.force === true)
        const obstacles = state === 'offline' ? await obstaclesOf(pd, id) : []
        if (options.json) return printJson({ ok: true, id, state, ...(obstacles.length > 0 && { obstacles }) })
        printLine(
          [`store ${id} is ${state}`, ...obstacles.map(text => `! it cannot be emptied yet: ${text}`)].join('\n'),
        )
        if (given.force === true) await adviseUnsafeRecovery(pd)
      })
    })
  }
}

function addTso(ctl: Command): void {
  ctl
    .command('tso')
    .description('get a timestamp and show its physical and ' + 'logical parts')
    .action(async (_options: unknown, command: Command) => {
      await onCluster(command, async ({ pd }, options) => {
        const ts = await pd.tso(1)
        const physicalMs = physicalOf(ts)
        const view = {
          ts: ts.toString(),
          physical: new Date(physicalMs).toISOString(),
          physicalMs,
          logical: Number(ts & 0x3ffffn),
        }
        if (options.json) printJson(view)
        else printLine(`${view.ts}  ${view.physical} logical ${view.logical}`)
      })
    })
}
