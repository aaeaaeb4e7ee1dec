import type { Command } from 'commander'
import { fromUtf8, toHex } from '../../common/encoding/bytes.js'
import { noRegionText, noReplicaText } from '../../common/error-text.js'
import { regionId, storeId } from '../../common/ids.js'
import { decodeBytes } from '../../common/encoding/memcomparable.js'
import { peerOnStore, type PeerRef, type Region } from '../../common/cluster/region.js'
import type { Connection } from '../../client/connect/connection.js'
import { CommandError, usageError } from '../../runtime/process/command-error.js'
import { attemptOf, storeRef } from '../../transport/api.js'
import type { PeerInfo, RegionRoute } from '../../wire/messages.js'
import { integerOption } from '../arguments.js'
import { keyArgument } from '../bytes-text.js'
import { boundaryModes, boundText, engineKeysOf, withKeyOptions, type KeyOptions } from '../key-modes.js'
import { attempts, callLeader, pauseMs } from './call-leader.js'
import { addCheck } from './ctl-check.js'
import { idOption, onCluster, regionPages } from './ctl-cluster.js'
import { addMergeCommand, addReplicaCommands } from './ctl-operator.js'
import { addScatter } from './ctl-scatter.js'
import { printJson, printJsonList, printLine, printTable, printTablePages, type Pages } from '../output.js'
import { pause, timeLeftMs } from '../time-limit.js'

interface RegionOptions extends KeyOptions {
  readonly key?: string
  readonly id?: number
  readonly region?: number
  readonly toStore?: number
  readonly limit?: number
}

export function addRegions(ctl: Command): void {
  const region = withKeyOptions(ctl.command('region'), boundaryModes)
    .description('list regions with their key range, leader and replicas')
    .option('--key <key>', 'show the region that contains this key')
    .option('--id <id>', 'show the region with this id', idOption)
    .option('--limit <count>', 'maximum number of regions', integerOption(1, 1e9))
    .action(async (given: RegionOptions, command: Command) => {
      await onCluster(command, async ({ pd }, options) => {
        if (given.key !== undefined && given.id !== undefined) throw usageError('give --key or --id, not both')
        const route = await chosen(pd, given)
        await printRegionPages(route === undefined ? regionPages(pd, given.limit) : [[route]], options.json === true)
      })
    })
  region
    .command('list')
    .description('list all regions')
    .action(async (_given: unknown, command: Command) => {
      await onCluster(command, async ({ pd }, options) => {
        await printRegionPages(regionPages(pd, command.optsWithGlobals<RegionOptions>().limit), options.json === true)
      })
    })
  addShow(region)
  addCheck(region)
  addSplit(region)
  addScatter(region)
  addTransfer(region)
  addReplicaCommands(region)
  addMergeCommand(region)
}

/** Adds `ctl region show`, which asks each replica for its Raft state. */
function addShow(region: Command): void {
  region
    .command('show')
    .argument('<id>', 'region id', idOption)
    .description('show a region and the Raft state of each replica')
    .action(async (id: number, _given: unknown, command: Command) => {
      await onCluster(command, async (connection, options) => {
        const route = await mustRegion(connection.pd, id)
        const replicas = await Promise.all(route.region.peers.map(peer => replicaOf(connection, route, peer)))
        if (options.json) return printJson({ ...regionJson(route), replicas })
        printRegions([route])
        printLine('')
        const head = ['store', 'peer', 'role', 'raft', 'term', 'committed', 'applied', 'log', 'lease']
        printTable(
          head,
          replicas.map(({ store, peer, role, raft }) => [
            store,
            peer,
            role,
            ...(raft === null
              ? ['no response']
              : [
                  raft.role,
                  raft.term,
                  raft.committed,
                  raft.applied,
                  `${raft.firstIndex}..${raft.lastIndex}`,
                  raft.leaseValid ? 'valid' : '',
                ]),
          ]),
        )
      })
    })
}

interface Replica {
  readonly store: number
  readonly peer: number
  readonly role: string
  readonly raft: PeerInfo | null
}

async function replicaOf(connection: Connection, { region }: RegionRoute, peer: PeerRef): Promise<Replica> {
  const address = (await connection.pd.getStores()).find(store => store.storeId === peer.storeId)?.address
  const response =
    address === undefined
      ? undefined
      : await connection
          .channel(address, storeRef(peer.storeId))
          .call('ListPeers', { regionId: region.regionId }, attemptOf(1_000))
  const raft = response?.answered === true && response.result.ok ? (response.result.value.peers[0] ?? null) : null
  return { store: peer.storeId, peer: peer.peerId, role: peer.role, raft }
}

const engineKey = async (text: string, given: KeyOptions, pd: Connection['pd']): Promise<Uint8Array> =>
  (await engineKeysOf(given, pd))(keyArgument(text, given.hex === true))

/** @returns undefined if the options name no region */
async function chosen(pd: Connection['pd'], given: RegionOptions): Promise<RegionRoute | undefined> {
  if (given.id !== undefined) return await mustRegion(pd, given.id)
  if (given.key === undefined) return undefined
  const route = await pd.getRegion(await engineKey(given.key, given, pd))
  if (route === undefined) throw new CommandError('NotFound', 'PD knows no region for this key yet')
  return route
}

async function mustRegion(pd: Connection['pd'], id: number): Promise<RegionRoute> {
  const route = await pd.getRegionById(regionId(id))
  if (route === undefined) throw new CommandError('RegionNotFound', noRegionText(id))
  return route
}

function regionJson({ region, leader, heard }: RegionRoute): Record<string, unknown> {
  const userKey = (engine: Uint8Array): string | null => {
    const plain = engine.length === 0 ? undefined : decodeBytes(engine)?.plain
    return plain === undefined ? null : fromUtf8(plain.subarray(4))
  }
  return {
    id: region.regionId,
    startKey: toHex(region.startKey),
    endKey: toHex(region.endKey),
    start: userKey(region.startKey),
    end: userKey(region.endKey),
    epoch: region.epoch,
    leaderStore: leader?.storeId ?? null,
    leader: leader ?? null,
    heard: heard === undefined ? null : { store: heard.storeId, msAgo: heard.msAgo },
    peers: region.peers,
  }
}

/** If PD no longer knows a leader, shows which store reported last, and when. */
function leaderText({ leader, heard }: RegionRoute): string {
  if (leader !== undefined) return `store ${leader.storeId}`
  return heard === undefined ? 'none' : `none (store ${heard.storeId}, ${Math.round(heard.msAgo / 1_000)} s ago)`
}

const regionHead = ['id', 'from', 'to', 'epoch', 'leader', 'replicas']

function regionRow(route: RegionRoute): readonly unknown[] {
  const { regionId: id, startKey, endKey, epoch, peers } = route.region
  return [
    id,
    boundText(startKey, '-∞'),
    boundText(endKey, '∞'),
    `${epoch.confVer}:${epoch.version}`,
    leaderText(route),
    peers.map(peer => `store ${peer.storeId}${peer.role === 'voter' ? '' : ` (${peer.role})`}`).join(', '),
  ]
}

function printRegions(routes: readonly RegionRoute[]): void {
  printTable(regionHead, routes.map(regionRow))
}

export const printRegionPages = (pages: Pages<RegionRoute>, isJson: boolean): Promise<void> =>
  isJson ? printJsonList('regions', pages, regionJson) : printTablePages(regionHead, pages, regionRow)

function addSplit(region: Command): void {
  withKeyOptions(region.command('split'), boundaryModes)
    .description('split a region at a key, or roughly in half')
    .option('--key <key>', 'split key: the first key of the right region')
    .option('--region <id>', 'region to split in half', idOption)
    .action(async (_given: RegionOptions, command: Command) => {
      const given = command.optsWithGlobals<RegionOptions>()
      if (given.key === undefined && given.region === undefined) throw usageError('give --key KEY or --region ID')
      await onCluster(command, async (connection, options) => {
        const key = given.key === undefined ? undefined : await engineKey(given.key, given, connection.pd)
        const find = async (): Promise<RegionRoute | undefined> =>
          given.region === undefined
            ? await connection.pd.getRegion(key ?? new Uint8Array(0))
            : await mustRegion(connection.pd, given.region)
        const { regions } = await callLeader(connection, find, 'SplitRegion', context => ({
          context,
          keys: key === undefined ? [] : [key],
        }))
        const routes = await routesOf(connection.pd, regions)
        if (options.json) printJson({ regions: routes.map(regionJson) })
        else printRegions(routes)
      })
    })
}

/** Waits briefly for the new regions to elect leaders and report them to PD. */
export async function routesOf(
  pd: Pick<Connection['pd'], 'getRegionById'>,
  regions: readonly Region[],
): Promise<readonly RegionRoute[]> {
  const one = async (region: Region): Promise<RegionRoute> => {
    for (let attempt = 0; attempt < attempts; attempt++) {
      const route = await pd.getRegionById(region.regionId)
      // One part keeps the id, and PD has its old range until its leader reports.
      if (route?.leader !== undefined && route.region.epoch.version >= region.epoch.version) return route
      // The split is done, so running out of time here is no failure.
      if (timeLeftMs() <= 2 * pauseMs) break
      await pause(pauseMs)
    }
    return { region, leader: undefined }
  }
  return await Promise.all(regions.map(one))
}

function addTransfer(region: Command): void {
  region
    .command('transfer-leader')
    .description("transfer a region's leadership to another store")
    .requiredOption('--region <id>', 'region id', idOption)
    .requiredOption('--to-store <id>', 'store id of the new leader', idOption)
    .action(async (_given: RegionOptions, command: Command) => {
      const { region: id = 0, toStore = 0 } = command.optsWithGlobals<RegionOptions>()
      await onCluster(command, async (connection, options) => {
        const { region: found } = await mustRegion(connection.pd, id)
        if (peerOnStore(found, storeId(toStore)) === undefined) {
          throw new CommandError('InvalidArgument', noReplicaText(found, toStore))
        }
        await callLeader(
          connection,
          () => mustRegion(connection.pd, id),
          'TransferLeader',
          context => ({ context, toStoreId: storeId(toStore) }),
        )
        if (options.json) printJson({ ok: true, region: id, toStore })
        else printLine(`transferring the leadership of region ${id} to store ${toStore}`)
      })
    })
}
