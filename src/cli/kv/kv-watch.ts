import type { Command } from 'commander'
import type { KarstClient } from '../../client/client.js'
import type { WatchOptions } from '../../client/txn/watch.js'
import { bytesArgument, integerOption } from '../arguments.js'
import { bytesJson, isUtf8Text, printLine, usageError } from '../output.js'
import { toHex } from '../../common/bytes.js'

interface WatchCommandOptions {
  readonly prefix?: string
  readonly start?: string
  readonly end?: string
  readonly from?: string
  readonly state?: true
  readonly limit?: number
  readonly hex?: true
  readonly json?: true
}

/**
 * Changes by transactions, a line each, until it is interrupted.
 *
 * @param onCluster  for as long as it runs
 */
export function addWatch(kv: Command, onCluster: <T>(options: never, run: (client: KarstClient) => Promise<T>) => Promise<T>): void {
  kv.command('watch [key]').description('stream the changes that transactions commit to a key, prefix or range')
    .option('--prefix <key>', 'all keys with this prefix')
    .option('--start <key>', 'start key (inclusive)').option('--end <key>', 'end key (exclusive)')
    .option('--from <timestamp>', 'replay changes committed after this timestamp; each output line starts with its commit timestamp')
    .option('--state', 'print the current values first')
    .option('--limit <changes>', 'exit after this many changes', integerOption(1, Number.MAX_SAFE_INTEGER))
    .action(async (key: string | undefined, options: WatchCommandOptions) => {
      const asked = askedFor(key, options)
      const isHex = options.hex === true
      const text = (bytes: Uint8Array): string => !isHex && isUtf8Text(bytes) ? Buffer.from(bytes).toString() : toHex(bytes)
      await onCluster(options as never, async client => {
        let left = options.limit ?? Infinity
        for await (const change of client.watch(asked)) {
          const { key: changed, value, commitTs } = change
          if (options.json) {
            const told = value === undefined ? null : bytesJson(value, isHex)
            printLine(JSON.stringify({ commitTs: String(commitTs), key: bytesJson(changed, isHex), value: told }))
          } else printLine([commitTs, ...value === undefined ? ['del', text(changed)] : ['put', text(changed), text(value)]].join('\t'))
          if (--left <= 0) return
        }
      })
    })
}

function askedFor(key: string | undefined, { prefix, start, end, from, state, hex }: WatchCommandOptions): WatchOptions {
  const bytes = (text: string): Uint8Array => bytesArgument(text, hex === true)
  const given = [key, prefix, start ?? end].filter(one => one !== undefined)
  if (given.length > 1) throw usageError('give a key, --prefix, or --start and --end')
  if (from !== undefined && !/^\d{1,20}$/.test(from)) throw usageError('--from takes a timestamp, such as the first column of this '
    + 'command\'s output')
  if (from !== undefined && state) throw usageError('--state cannot be combined with --from')
  return {
    ...(key !== undefined && { key: bytes(key) }), ...(prefix !== undefined && { prefix: bytes(prefix) }),
    ...(start !== undefined && { start: bytes(start) }), ...(end !== undefined && { end: bytes(end) }),
    ...(from !== undefined && { from: BigInt(from) }), ...(state && { withState: true }),
  }
}
