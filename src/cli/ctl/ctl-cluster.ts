import type { Command } from 'commander'
import { emptyBytes } from '../../common/encoding/bytes.js'
import { noStoreText } from '../../common/error-text.js'
import { PdRefusedError } from '../../pd/api.js'
import { CommandError } from '../../runtime/process/command-error.js'
import { openClusterSecret } from '../../security/cluster-secret.js'
import type { Connection } from '../../client/connect/connection.js'
import type { RegionRoute } from '../../wire/messages.js'
import { integerOption } from '../arguments.js'
import { withConnection } from '../connection.js'
import { hasTimeout } from '../time-limit.js'

export interface CtlOptions {
  readonly pd: readonly string[]
  readonly timeout: number
  readonly json?: true
  /** The path of the cluster secret. An empty string selects the default path. */
  readonly clusterSecretFile?: string
}

export const idOption = integerOption(1, Number.MAX_SAFE_INTEGER)

/** Connects and runs a `ctl` subcommand. Its options may appear before or after the subcommand's name. */
export async function onCluster<T>(
  command: Command,
  run: (connection: Connection, options: CtlOptions) => Promise<T>,
): Promise<T> {
  const options = command.optsWithGlobals<CtlOptions>()
  const { pd, timeout: timeoutMs, clusterSecretFile: file } = options
  const proof = file !== undefined && { secret: openClusterSecret(file) }
  return await withConnection({ pd, timeoutMs, isTotal: hasTimeout(command), ...proof }, connection =>
    run(connection, options),
  )
}

const regionsPerPage = 1_000

/** Every region that PD knows, in key order. There may be millions, so a caller keeps only what it needs of each page. */
export async function* regionPages(
  pd: Pick<Connection['pd'], 'scanRegions'>,
  limit = Infinity,
): AsyncGenerator<readonly RegionRoute[]> {
  let start: Uint8Array = emptyBytes
  let left = limit
  do {
    const page = await pd.scanRegions(start, emptyBytes, Math.min(left, regionsPerPage))
    yield page
    left -= page.length
    start = page.at(-1)?.region.endKey ?? emptyBytes
  } while (start.length > 0 && left > 0)
}

type RegionCounts = ReadonlyMap<number, { readonly leaders: number; readonly regions: number }>

/**
 * The replicas and the leaders on each store, from PD's totals. The routes are counted only if PD lacks regions, as a new leader does.
 * The totals include a region that has lost its leader until a successor reports. So a silent store leads nothing, and while there are such
 * regions, the others lead no more than their last heartbeat said.
 */
export async function countRegions(
  pd: Pick<Connection['pd'], 'scanRegions' | 'getHealth' | 'getScheduling'>,
): Promise<RegionCounts> {
  const [health, scheduling] = await Promise.all([pd.getHealth(), pd.getScheduling()]).catch((error: unknown) => {
    if (error instanceof PdRefusedError) return []
    throw error
  })
  if (scheduling?.unknown !== '' || health?.holes !== 0) return await countRoutes(pd)
  const counts = new Map<number, { leaders: number; regions: number }>()
  const reported = new Map(health.stores.map(({ storeId, stats }) => [storeId, stats.leaderCount]))
  for (const { storeId, liveness, state, leaders, regions } of scheduling.stores) {
    const isSilent = liveness === 'disconnected' || liveness === 'down' || state === 'removed'
    const leadersMax = health.withoutLeader > 0 && liveness === 'up' ? (reported.get(storeId) ?? leaders) : leaders
    counts.set(storeId, { leaders: isSilent ? 0 : Math.min(leaders, leadersMax), regions })
  }
  return counts
}

async function countRoutes(pd: Pick<Connection['pd'], 'scanRegions'>): Promise<RegionCounts> {
  const counts = new Map<number, { leaders: number; regions: number }>()
  for await (const page of regionPages(pd)) {
    for (const { region, leader } of page) {
      for (const { storeId } of region.peers) {
        const count = counts.get(storeId) ?? { leaders: 0, regions: 0 }
        count.regions++
        if (storeId === leader?.storeId) count.leaders++
        counts.set(storeId, count)
      }
    }
  }
  return counts
}

/** @throws CommandError NotFound, whose message lists the existing stores */
export function mustStore<T extends { readonly storeId: number; readonly state: string }>(
  stores: readonly T[],
  id: number,
): T {
  const found = stores.find(store => store.storeId === id)
  if (found === undefined) throw new CommandError('NotFound', noStoreText(id, stores))
  return found
}
