import type { Command } from 'commander'
import { noStoreText } from '../../common/error-text.js'
import { CommandError } from '../../runtime/process/command-error.js'
import { openClusterSecret } from '../../security/cluster-secret.js'
import type { Connection } from '../../client/connect/connection.js'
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

/** Every region PD knows, in key order. */
export async function allRegions(
  pd: Connection['pd'],
  limit = Infinity,
): Promise<Awaited<ReturnType<Connection['pd']['scanRegions']>>> {
  const found: (typeof page)[number][] = []
  let start: Uint8Array = new Uint8Array(0)
  let page: Awaited<ReturnType<Connection['pd']['scanRegions']>>
  do {
    page = await pd.scanRegions(start, new Uint8Array(0), 1_000)
    found.push(...page)
    start = page.at(-1)?.region.endKey ?? new Uint8Array(0)
  } while (page.length > 0 && start.length > 0 && found.length < limit)
  return found.slice(0, limit)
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
