/** `karst ctl compact`: compacts a key range on one store at a time, to reclaim space. */
import type { Command } from 'commander'
import { emptyBytes, prefixEnd } from '../../common/encoding/bytes.js'
import { errorText } from '../../common/error-text.js'
import { type KeyRange, isBeforeEnd } from '../../common/keys/key-range.js'
import { bytesText } from '../../dashboard/format.js'
import type { PdClient } from '../../pd/api.js'
import { CommandError, exitCodes, usageError } from '../../runtime/process/command-error.js'
import { storeRef, type RpcChannel } from '../../transport/api.js'
import type { Responses } from '../../wire/messages.js'
import { keyArgument } from '../bytes-text.js'
import { boundaryModes, engineKeysOf, engineSpaceOf, withKeyOptions, type KeyOptions } from '../key-modes.js'
import { printJson, printLine } from '../output.js'
import { pause } from '../time-limit.js'
import { idOption, mustStore, onCluster } from './ctl-cluster.js'
import { openTrusted } from './trusted-channels.js'

interface CompactOptions extends KeyOptions {
  readonly store?: number
  readonly all?: true
  readonly start?: string
  readonly end?: string
  readonly prefix?: string
  readonly wait: boolean
}

interface Sizes {
  readonly bytesBefore: number
  readonly bytesAfter: number | null
}

const help = `
Examples:
  karst ctl compact --store 3                     all data of one store
  karst ctl compact --prefix tmp/                 a range of raw keys, on every store
  karst ctl compact --start a --end m --mode txn
  karst ctl compact --all --no-wait

Stores are compacted one after another and keep serving. Old versions of transactional keys go only once they are below the GC safe point.
A compaction that has started continues if this command is interrupted.`

const requestMsMax = 10_000
const pollMs = 200

export function addCompact(ctl: Command): void {
  withKeyOptions(ctl.command('compact'), boundaryModes)
    .description('compact the files of a store or a key range, to reclaim the space of deleted data')
    .addHelpText('after', help)
    .option('--store <id>', 'only this store', idOption)
    .option('--all', 'all data of all stores')
    .option('--start <key>', 'start key (inclusive)')
    .option('--end <key>', 'end key (exclusive)')
    .option('--prefix <key>', 'key prefix')
    .option('--no-wait', 'return once the compactions are queued')
    .action(run)
}

async function rangeOf(given: CompactOptions, pd: PdClient): Promise<KeyRange> {
  const [prefix, start = prefix, givenEnd] = [given.prefix, given.start, given.end].map(text =>
    text === undefined ? undefined : keyArgument(text, given.hex === true),
  )
  if (start === undefined && givenEnd === undefined) return { start: emptyBytes, end: emptyBytes }
  const end = prefix?.some(byte => byte !== 0xff) ? prefixEnd(prefix) : givenEnd
  const engineKey = await engineKeysOf(given, pd)
  const space = await engineSpaceOf(given, pd)
  const range = { start: start?.length ? engineKey(start) : space.start, end: end?.length ? engineKey(end) : space.end }
  if (!isBeforeEnd(range.start, range.end)) throw usageError('the range is empty: --end must be above --start')
  return range
}

async function run(given: CompactOptions, command: Command): Promise<void> {
  const hasBound = given.start !== undefined || given.end !== undefined
  if (hasBound && given.prefix !== undefined) throw usageError('--prefix cannot be combined with --start or --end')
  if ((hasBound || given.prefix !== undefined || given.store !== undefined) === (given.all === true)) {
    throw usageError('give --store ID, a range (--prefix, or --start and --end), or --all alone')
  }
  await onCluster(command, async (connection, options) => {
    const known = await connection.pd.getStores()
    const range = await rangeOf(given, connection.pd)
    const stores =
      given.store === undefined ? known.filter(store => store.state !== 'tombstone') : [mustStore(known, given.store)]
    const trusted =
      options.clusterSecretFile === undefined
        ? undefined
        : openTrusted('compact', options.clusterSecretFile, connection.pd)
    const results: object[] = []
    try {
      for (const { storeId: store, address } of stores) {
        const channel = (trusted?.open ?? connection.channel)(address, storeRef(store))
        const result = await compact(channel, range, given.wait).catch((error: unknown) => {
          if (!(error instanceof CommandError) || error.code === 'Timeout') throw error
          process.exitCode = exitCodes.failed
          return { error: error.message }
        })
        results.push({ store, ...result })
        if (!options.json)
          printLine(`store ${store}: ${'error' in result ? `failed: ${result.error}` : sizesText(result)}`)
      }
    } finally {
      trusted?.close()
    }
    if (options.json) printJson({ ok: results.every(result => !('error' in result)), stores: results })
  })
}

const sizesText = ({ bytesBefore, bytesAfter }: Sizes): string =>
  bytesAfter === null
    ? 'queued'
    : `compacted; its files had ${bytesText(bytesBefore)} and now have ${bytesText(bytesAfter)}`

async function compact(channel: RpcChannel, range: KeyRange, shouldWait: boolean): Promise<Sizes> {
  const send = async (isPoll: boolean): Promise<Responses['CompactRange']> => {
    const response = await channel.call('CompactRange', { ...range, isPoll }, { timeoutMs: requestMsMax })
    if (!response.answered)
      throw new CommandError('Unavailable', `no response from ${channel.address} (${response.failure.reason})`)
    if (!response.result.ok) throw new CommandError(response.result.error.kind, errorText(response.result.error))
    return response.result.value
  }
  const first = await send(false)
  if (!shouldWait) return { bytesBefore: first.diskBytes, bytesAfter: null }
  for (;;) {
    await pause(pollMs, 'a compaction is still running')
    const { pending, failed, diskBytes } = await send(true)
    if (failed > first.failed)
      throw new CommandError('Failed', 'a compaction was given up: files are damaged or busy, or the disk is full')
    if (pending === 0) return { bytesBefore: first.diskBytes, bytesAfter: diskBytes }
  }
}
