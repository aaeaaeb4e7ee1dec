import type { Command } from 'commander'
import { noRegionText, noReplicaText } from '../../common/error-text.js'
import { peerId, regionId, storeId } from '../../common/ids.js'
import { peerOnStore, type PeerRef, type Region } from '../../common/cluster/region.js'
import type { PdClient } from '../../pd/api.js'
import { CommandError, usageError } from '../../runtime/process/command-error.js'
import type { Operator } from '../../wire/messages.js'
import { idOption, onCluster } from './ctl-cluster.js'
import { addOperatorLists } from './ctl-scheduler.js'
import { printJson, printLine } from '../output.js'

const kinds: Readonly<Record<string, Kind>> = {
  'add-learner': 'addLearner',
  'promote-learner': 'promoteLearner',
  'remove-peer': 'removePeer',
  'transfer-leader': 'transferLeader',
}

type Kind = Exclude<Operator['kind'], 'splitRegion' | 'changePeers' | 'mergeRegion'>

interface OperatorOptions {
  readonly region: number
  readonly store: number
  readonly force?: true
  readonly to?: number
}

const withPlace = (command: Command): Command =>
  command
    .requiredOption('--region <id>', 'region id', idOption)
    .requiredOption('--store <id>', "id of the replica's store", idOption)
    .option('--force', 'proceed even if the region would lose quorum; without it, PD reports what would be lost')

export function addOperators(ctl: Command): void {
  const operator = ctl.command('operator').description('list and add scheduling operators')
  addOperatorLists(operator)
  withPlace(operator.command('add <kind>').description(`add an operator: ${Object.keys(kinds).join(', ')}`)).action(
    async (word: string, _given: unknown, command: Command) => {
      const kind = Object.hasOwn(kinds, word) ? kinds[word] : undefined
      if (kind === undefined)
        throw usageError(`unknown operator "${word}"; choose from ${Object.keys(kinds).join(', ')}`)
      await addOperator(command, kind, word)
    },
  )
}

/** Adds shortcuts for the most common operators under `ctl region`. */
export function addReplicaCommands(region: Command): void {
  withPlace(
    region.command('add-peer').description('add a replica on a store, first as a learner and then as a voter'),
  ).action(async (_given: unknown, command: Command) => {
    await addOperator(command, 'addLearner', 'add-peer')
  })
  withPlace(
    region
      .command('remove-peer')
      .description('remove the replica on a store; PD adds a replacement elsewhere if it can'),
  ).action(async (_given: unknown, command: Command) => {
    await addOperator(command, 'removePeer', 'remove-peer')
  })
  withPlace(region.command('move-peer').description('move a replica to another store'))
    .requiredOption('--to <id>', 'id of the destination store', idOption)
    .action(async (_given: unknown, command: Command) => {
      await move(command)
    })
}

/** Adds `ctl region merge`. The adjacent region `into` takes over the keys. */
export function addMergeCommand(region: Command): void {
  region
    .command('merge <region> <into>')
    .description('merge a region into an adjacent one, moving its replicas first if needed')
    .action(async (source: string, into: string, _given: unknown, command: Command) => {
      const from = idOption(source)
      const target = idOption(into)
      await onCluster(command, async ({ pd }, options) => {
        const route = await pd.getRegionById(regionId(from))
        if (route === undefined) throw new CommandError('RegionNotFound', noRegionText(from))
        await pd.addOperator({
          kind: 'mergeRegion',
          regionId: regionId(from),
          epoch: route.region.epoch,
          target: regionId(target),
        })
        if (options.json) printJson({ ok: true, kind: 'mergeRegion', region: from, target })
        else printLine(`PD will merge region ${from} into region ${target}`)
      })
    })
}

async function move(command: Command): Promise<void> {
  const { region, store, to = 0, force } = command.optsWithGlobals<OperatorOptions>()
  await onCluster(command, async ({ pd }, options) => {
    const { region: found, existing } = await find(pd, region, store)
    if (existing === undefined) throw new CommandError('InvalidArgument', noReplicaText(found, store))
    const { regionId: id, epoch } = found
    const peers: PeerRef[] = [
      { peerId: peerId(0), storeId: storeId(to), role: 'voter' },
      { ...existing, role: 'learner' },
    ]
    await pd.addOperator({ kind: 'changePeers', regionId: id, epoch, peers, ...(force === true && { isForced: true }) })
    if (options.json) printJson({ ok: true, kind: 'changePeers', region, store, to })
    else printLine(`PD will move region ${region} from store ${store} to store ${to}`)
  })
}

interface Found {
  readonly region: Region
  readonly existing: PeerRef | undefined
}

async function find(pd: PdClient, region: number, store: number): Promise<Found> {
  const route = await pd.getRegionById(regionId(region))
  if (route === undefined) throw new CommandError('RegionNotFound', noRegionText(region))
  return { region: route.region, existing: peerOnStore(route.region, storeId(store)) }
}

const newPeerPolls = { count: 50, everyMs: 100 } as const

/** The id that PD gave to a new replica. null: the region's leader has not added the replica within five seconds. */
async function newPeerId(pd: PdClient, { region, store }: OperatorOptions): Promise<number | null> {
  for (let poll = 0; poll < newPeerPolls.count; poll++) {
    const route = await pd.getRegionById(regionId(region))
    const peer = route && peerOnStore(route.region, storeId(store))
    if (peer !== undefined) return peer.peerId
    await new Promise(resolve => setTimeout(resolve, newPeerPolls.everyMs))
  }
  return null
}

async function addOperator(command: Command, kind: Kind, word: string): Promise<void> {
  const given = command.optsWithGlobals<OperatorOptions>()
  await onCluster(command, async ({ pd }, options) => {
    const { region, existing } = await find(pd, given.region, given.store)
    if (kind !== 'addLearner' && existing === undefined) {
      throw new CommandError('InvalidArgument', noReplicaText(region, given.store))
    }
    // PD assigns the id of a new replica.
    const peer: PeerRef = existing ?? { peerId: peerId(0), storeId: storeId(given.store), role: 'learner' }
    const place = { regionId: region.regionId, epoch: region.epoch }
    await pd.addOperator({ kind, ...place, peer, ...(given.force === true && { isForced: true }) })
    if (!options.json) return printLine(`operator added for region ${given.region}: ${word} on store ${given.store}`)
    printJson({
      ok: true,
      kind,
      region: given.region,
      store: given.store,
      peer: existing?.peerId ?? (await newPeerId(pd, given)),
    })
  })
}
