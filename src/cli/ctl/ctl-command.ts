import type { Command } from 'commander'
import { physicalOf, storeId } from '../../common/ids.js'
import type { StoreMeta } from '../../wire/messages.js'
import { addressesOption, durationOption } from '../arguments.js'
import { allRegions, idOption, mustStore, onCluster } from './ctl-cluster.js'
import { addGc } from './ctl-gc.js'
import { addOperators } from './ctl-operator.js'
import { addMembers } from './ctl-member.js'
import { addPlacement, addStoreLabels } from './ctl-placement.js'
import { addRecoverPd } from './ctl-recover-pd.js'
import { addLock } from './ctl-lock.js'
import { addMvcc } from './ctl-mvcc.js'
import { addRegions } from './ctl-region.js'
import { addResolved } from './ctl-resolved.js'
import { addScheduling } from './ctl-scheduler.js'
import { addSlow } from './ctl-slow.js'
import { addStatus, silentStores, stateText } from './ctl-status.js'
import { addStoreLife, obstaclesOf } from './ctl-store-life.js'
import { addUnsafeRecover } from './ctl-unsafe-recover.js'
import { printJson, printLine, printTable } from '../output.js'
import { timeoutHelp } from '../time-limit.js'

const help = `
Examples:
  karst ctl status                                  is all well?
  karst ctl store                                   stores and how much each holds
  karst ctl region                                  regions, leaders, replicas
  karst ctl region --key hello                      the region of a key
  karst ctl region show 4                           what each of its replicas says
  karst ctl region check                            do all replicas hold the same? with an id: of one region
  karst ctl region split --key m                    cut the region of the key there
  karst ctl region split --region 4                 cut it in about two halves
  karst ctl region transfer-leader --region 4 --to-store 2
  karst ctl region add-peer --region 4 --store 5
  karst ctl region remove-peer --region 4 --store 2
  karst ctl region move-peer --region 4 --store 2 --to 5
  karst ctl region merge 4 7                        region 4 becomes part of region 7, its neighbour
  karst ctl operator add promote-learner --region 4 --store 5
  karst ctl operator show                           what is being moved; 'history': what was
  karst ctl region scatter --split-at g m t         cut there, and spread the parts over the stores
  karst ctl scheduler                               what balances the cluster, and what each concluded
  karst ctl scheduler add evict-leader 3            no leaders on store 3; 'remove', 'pause', 'resume' alike
  karst ctl scheduler pause all                     nothing moves by itself, not even for a repair
  karst ctl explain region 42                       why it moves or stays; also: store 3, scheduler balance-region
  karst ctl hot write                               the busiest regions
  karst ctl store progress                          stores that are being filled or emptied, and the time left
  karst ctl store limit 3 60                        regions a minute that store 3 gets or gives away
  karst ctl store remove 3 --wait                   empty it, if that can be done; ends when it is safe to stop
  karst ctl store offline 3                         move its replicas away; 'up' takes it back
  karst ctl store tombstone 3                       bury it; says what would be lost, --force does it all the same
  karst ctl store label 3 zone=dc1                  where it stands; zone= takes that away
  karst ctl placement                               which replicas are to stand where; 'set FILE' takes PD's JSON
  karst ctl placement check                         regions that do not, and why
  karst ctl member                                  members of PD
  karst ctl member transfer-leader pd-2             let it lead PD
  karst ctl member remove pd-2                      take it out; 'karst pd --join' adds one
  karst ctl member replace pd-2                     a lost member out, an empty one in under its name
  karst ctl recover-pd --stores 10.0.0.2:20160      PD's data is gone: make it anew; a dry run without --yes
  karst ctl unsafe-recover --stores 4,5             a majority is lost for good: go on without it; a dry run without --yes
  karst ctl mvcc hello                              versions and lock of a transactional key
  karst ctl lock                                    who waits for whose lock, and since when; all locks
  karst ctl slow --since 10m                        the slowest requests, and where their time went
  karst ctl gc                                      old versions: collected up to where, and who keeps them
  karst ctl resolved                                up to when followers answer alone, and which lock holds that back
  karst ctl tso

Commands that change something in PD need --cluster-secret-file, unless its leader is reached over loopback.
Exit codes: 0 done, 1 refused, not found or not well (status), 2 wrong usage.`

export function register(program: Command): void {
  const ctl = program.command('ctl').description('Look at and steer a cluster').addHelpText('after', help)
  addStatus(ctl)
  addStores(ctl)
  addRegions(ctl)
  addMembers(ctl)
  addMvcc(ctl)
  addLock(ctl)
  addSlow(ctl)
  addGc(ctl)
  addPlacement(ctl)
  addScheduling(ctl)
  addResolved(ctl)
  addTso(ctl)
  addOperators(ctl)
  addUnsafeRecover(ctl)
  addCommonOptions(ctl)
  addRecoverPd(ctl)
}

function addCommonOptions(command: Command): void {
  for (const child of command.commands) {
    addCommonOptions(child)
    child
      .option('--pd <addresses>', 'client addresses of PD members, host:port', addressesOption, ['127.0.0.1:2379'])
      .option('--timeout <duration>', timeoutHelp, durationOption, 10_000)
      .option('--json', 'one JSON object on stdout')
    if (child.options.some(option => option.long === '--cluster-secret-file')) continue
    child.option('--cluster-secret-file <path>', 'as the nodes have it; changes need it unless PD is reached over loopback')
  }
}

const storeJson = (store: StoreMeta): Record<string, unknown> => ({
  id: store.storeId, address: store.address, statusAddress: store.statusAddress, state: store.state, labels: store.labels,
  version: store.version, startedAt: new Date(store.startedAtWallMs).toISOString(),
})

const labelsText = (labels: Readonly<Record<string, string>>): string =>
  Object.entries(labels).map(([name, value]) => `${name}=${value}`).join(',')

function addStores(ctl: Command): void {
  const store = ctl.command('store').description('the stores; with an id, one of them').argument('[id]', 'store id', idOption)
    .action(async (id: number | undefined, _options: unknown, command: Command) => {
      await onCluster(command, async (connection, options) => {
        const { pd } = connection
        const [all, regions] = await Promise.all([pd.getStores(), allRegions(pd)])
        const stores = id === undefined ? all : [mustStore(all, id)]
        const silent = new Set<number>((await silentStores(connection, stores)).map(one => one.storeId))
        const rows = stores.map(one => ({
          ...storeJson(one), answers: one.state === 'tombstone' ? null : !silent.has(one.storeId),
          leaders: regions.filter(route => route.leader?.storeId === one.storeId).length,
          regions: regions.filter(route => route.region.peers.some(peer => peer.storeId === one.storeId)).length,
        }))
        if (options.json) printJson({ stores: rows })
        else {
          printTable(['id', 'address', 'state', 'leaders', 'regions', 'labels', 'started'], stores.map((one, at) =>
            [one.storeId, one.address, stateText(one, silent), rows[at]?.leaders, rows[at]?.regions, labelsText(one.labels),
              new Date(one.startedAtWallMs).toISOString()]))
        }
      })
    })
  addStoreLabels(store)
  addStoreLife(store)
  const states = [['offline', 'move its replicas away and take it out'], ['up', 'take an offline store back'],
    ['tombstone', 'bury an offline store for good']] as const
  for (const [state, about] of states) {
    const child = store.command(`${state} <id>`).description(about)
    if (state === 'tombstone') child.option('--force', 'although replicas are lost; without it, what would be lost is said')
    child.action(async (text: string, given: { readonly force?: true }, command: Command) => {
      const id = idOption(text)
      await onCluster(command, async ({ pd }, options) => {
        const known = mustStore(await pd.getStores(), id)
        await pd.putStore({ ...known, storeId: storeId(id), state }, state === 'up' || given.force === true)
        const obstacles = state === 'offline' ? await obstaclesOf(pd, id) : []
        if (options.json) printJson({ ok: true, id, state, ...(obstacles.length > 0 && { obstacles }) })
        else printLine([`store ${id} is ${state}`, ...obstacles.map(text => `! it cannot be emptied yet: ${text}`)].join('\n'))
      })
    })
  }
}

function addTso(ctl: Command): void {
  ctl.command('tso').description('a timestamp, and what it is made of').action(async (_options: unknown, command: Command) => {
    await onCluster(command, async ({ pd }, options) => {
      const ts = await pd.tso(1)
      const physicalMs = physicalOf(ts)
      const view = { ts: ts.toString(), physical: new Date(physicalMs).toISOString(), physicalMs, logical: Number(ts & 0x3ffffn) }
      if (options.json) printJson(view)
      else printLine(`${view.ts}  ${view.physical} logical ${view.logical}`)
    })
  })
}
