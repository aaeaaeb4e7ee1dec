/** `karst ctl`: registers the subcommands that inspect and manage a cluster. */
import type { Command } from 'commander'
import { physicalOf, storeId } from '../../common/ids.js'
import { diskLabel } from '../../common/cluster/nodes.js'
import type { StoreMeta } from '../../wire/messages.js'
import { addressesOption, durationOption } from '../arguments.js'
import { allRegions, idOption, mustStore, onCluster } from './ctl-cluster.js'
import { addCompact } from './ctl-compact.js'
import { addConfig } from './ctl-config.js'
import { addKeyspaces } from './ctl-keyspace.js'
import { addDeclareRewind } from './ctl-declare-rewind.js'
import { addEncryption } from './ctl-encryption.js'
import { addEvents } from './ctl-events.js'
import { addGc } from './ctl-gc.js'
import { addGrants } from './ctl-grant.js'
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
import { addStatus, silentStores, stateText } from './ctl-status.js'
import { addStoreLifecycle, obstaclesOf } from './ctl-store-lifecycle.js'
import { addUnsafeRecover, adviseUnsafeRecovery } from './ctl-unsafe-recover.js'
import { printJson, printLine, printTable } from '../output.js'
import { timeoutHelp } from '../time-limit.js'

const help = `
Examples:
  karst ctl status                                  check the cluster's health
  karst ctl events --since 12h                      list failures, restarts, changes of settings, backups and repairs
  karst ctl node                                    list nodes with their stores, load and disk space
  karst ctl node maintenance db-2                   move all leaders off a node until it is safe to stop; undo it with --end
  karst ctl node remove db-2 --wait                 drain all stores of a node
  karst ctl store                                   list stores with their leader and region counts
  karst ctl region                                  list regions, leaders and replicas
  karst ctl region --key hello                      find the region of a key
  karst ctl region show 4                           show the Raft state of each replica
  karst ctl region check                            compare the replicas of every region
  karst ctl region split --key m                    split a region at a key
  karst ctl region split --key m --mode txn         split at a transactional key; also v1-raw and v1-txn
  karst ctl region split --region 4                 split a region roughly in half
  karst ctl region transfer-leader --region 4 --to-store 2
  karst ctl region add-peer --region 4 --store 5
  karst ctl region remove-peer --region 4 --store 2
  karst ctl region move-peer --region 4 --store 2 --to 5
  karst ctl region merge 4 7                        merge region 4 into the adjacent region 7
  karst ctl operator add promote-learner --region 4 --store 5
  karst ctl operator show                           list active operators; 'history' lists finished ones
  karst ctl region scatter --split-at g m t         split at these keys and spread the new regions over the stores
  karst ctl scheduler                               list schedulers and their last decisions
  karst ctl scheduler add evict-leader 3            move all leaders off store 3; undo it with 'remove'
  karst ctl scheduler pause all                     pause all scheduling, including repairs; undo it with 'resume'
  karst ctl explain region 42                       explain PD's decisions; also: store 3, scheduler balance-region
  karst ctl hot write                               list the regions with the most writes
  karst ctl store progress                          show the progress of stores that are filling or draining
  karst ctl store limit 3 60                        limit store 3 to 60 region moves per minute
  karst ctl store remove 3 --wait                   drain store 3 and wait until it is safe to stop
  karst ctl store offline 3                         start draining store 3; undo it with 'up'
  karst ctl store tombstone 3                       remove an offline store permanently
  karst ctl store label 3 zone=dc1                  set a label; zone= removes it
  karst ctl placement                               list placement rules; 'set FILE' loads PD's JSON format
  karst ctl placement check                         list regions that violate the rules
  karst ctl member                                  list PD members
  karst ctl member transfer-leader pd-2             make pd-2 the PD leader
  karst ctl member remove pd-2                      remove a member; 'karst pd --join' adds one
  karst ctl member replace pd-2                     replace a lost member with an empty one of the same name
  karst ctl recover-pd --stores 10.0.0.2:20160      rebuild PD from the stores (dry run without --yes)
  karst ctl unsafe-recover --stores 4,5             recover regions that lost quorum (dry run without --yes)
  karst ctl declare-rewind                          fail all feeds and watches after a start from a copy (dry run without --yes)
  karst ctl mvcc hello                              show the versions and the lock of a transactional key
  karst ctl lock                                    list lock waits and locks
  karst ctl slow --since 10m                        list the slowest requests with a time breakdown
  karst ctl gc                                      show the GC safe point and what holds it back
  karst ctl grant add shop-app shop                 limit the certificate shop-app to the keyspace shop; also 'list' and 'remove'
  karst ctl keyspace                                list the named keyspaces; 'create', 'disable' and 'remove' change them
  karst ctl resolved                                show each store's resolved timestamp
  karst ctl feed                                    list the subscriptions of change feeds
  karst ctl compact --store 3                       compact a store's files to reclaim the space of deleted data
  karst ctl config set store log.level=debug        change a setting online; 'show' and 'reset' also exist
  karst ctl tso                                     get a timestamp

Commands that change PD's state need --cluster-secret-file, unless they reach the PD leader over loopback.
Exit codes: 0 success, 1 rejected, not found or unhealthy (status), 2 usage error.`

export function register(program: Command): void {
  const ctl = program.command('ctl').description('inspect and manage a cluster').addHelpText('after', help)
  addStatus(ctl)
  addEvents(ctl)
  addNodes(ctl)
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
        const [all, regions] = await Promise.all([pd.getStores(), allRegions(pd)])
        const stores = id === undefined ? all : [mustStore(all, id)]
        const silent = new Set<number>((await silentStores(connection, stores)).map(one => one.storeId))
        const rows = stores.map(one => ({
          ...storeJson(one),
          answers: one.state === 'tombstone' ? null : !silent.has(one.storeId),
          leaders: regions.filter(route => route.leader?.storeId === one.storeId).length,
          regions: regions.filter(route => route.region.peers.some(peer => peer.storeId === one.storeId)).length,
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
