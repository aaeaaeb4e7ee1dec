/** `karst ctl config`: shows and changes the settings of running stores and of PD. */
import { Argument, type Command } from 'commander'
import { errorText } from '../../common/error-text.js'
import type { Connection } from '../../client/connect/connection.js'
import { CommandError, exitCodes, usageError } from '../../runtime/process/command-error.js'
import { storeRef, type RpcChannel } from '../../transport/api.js'
import type { Responses } from '../../wire/messages.js'
import { printJson, printLine, printTable, safe } from '../output.js'
import { idOption, mustStore, onCluster, type CtlOptions } from './ctl-cluster.js'
import { openTrusted } from './trusted-channels.js'

type Kind = 'store' | 'pd'
type Changes = Readonly<Record<string, string | null>>
interface Settings {
  readonly values: Readonly<Record<string, unknown>>
  readonly online: readonly string[]
}
type Outcome = { readonly node: string } & (Settings | { readonly error: string })

const help = `
Examples:
  karst ctl config show store split.               the keys of every store that start with "split."
  karst ctl config set store split.qps-threshold=4321
  karst ctl config set store log.level=debug --store 3
  karst ctl config set pd gc.life-time=1h
  karst ctl config reset store log.level           return to the value of the file or the flags

Changes are kept across restarts. A store that is down or added later does not get them: repeat the command.`

export function addConfig(ctl: Command): void {
  const config = ctl
    .command('config')
    .description('show and change the settings of running nodes')
    .addHelpText('after', help)
  const add = (name: string, description: string): Command =>
    config
      .command(name)
      .description(description)
      .addArgument(new Argument('<kind>', 'the kind of node').choices(['store', 'pd']))
      .option('--store <id>', 'only this store', idOption)
  add('show', 'list the settings in effect')
    .argument('[prefix]', 'only keys that start with this', '')
    .action((kind: Kind, prefix: string, _options: unknown, command: Command) =>
      run(command, kind, {}, key => key.startsWith(prefix)),
    )
  add('set', 'change settings online')
    .argument('<key=value...>')
    .action((kind: Kind, pairs: string[], _options: unknown, command: Command) =>
      run(command, kind, Object.fromEntries(pairs.map(pairOf))),
    )
  add('reset', 'remove values that were set online')
    .argument('<key...>')
    .action((kind: Kind, keys: string[], _options: unknown, command: Command) =>
      run(command, kind, Object.fromEntries(keys.map(key => [key, null]))),
    )
}

function pairOf(text: string): readonly [string, string] {
  const at = text.indexOf('=')
  if (at < 1) throw usageError(`"${text}" is not key=value`)
  return [text.substring(0, at), text.substring(at + 1)]
}

const settingsOf = ({ values, online }: Responses['Configure']): Settings => ({
  values: JSON.parse(values) as Settings['values'],
  online: online.split(',').filter(Boolean),
})

async function run(
  command: Command,
  kind: Kind,
  changes: Changes,
  isShown = (key: string): boolean => Object.keys(changes).some(name => `.${key}`.endsWith(`.${name}`)),
): Promise<void> {
  const { store } = command.opts<{ readonly store?: number }>()
  if (kind === 'pd' && store !== undefined)
    throw usageError('--store selects a store, and cannot be combined with "pd"')
  await onCluster(command, async (connection, options) => {
    const json = JSON.stringify(changes)
    const outcomes: readonly Outcome[] =
      kind === 'store'
        ? await onStores(connection, options, store, json)
        : [{ node: 'pd', ...settingsOf(await connection.pd.configure(json)) }]
    const failures = outcomes.flatMap(one => ('error' in one ? [one] : []))
    const settings = outcomes.flatMap(one =>
      'error' in one
        ? []
        : Object.entries(one.values)
            .filter(([key]) => isShown(key))
            .map(([key, value]) => ({ node: one.node, key, value, isOnline: one.online.includes(key) })),
    )
    if (failures.length > 0) process.exitCode = exitCodes.failed
    if (options.json) return printJson({ ok: failures.length === 0, settings, failures })
    if (settings.length > 0) {
      printTable(
        ['node', 'key', 'value', 'set online'],
        settings.map(({ node, key, value, isOnline }) => [
          node,
          key,
          typeof value === 'string' ? value : JSON.stringify(value),
          isOnline ? 'yes' : '',
        ]),
      )
    }
    for (const { node, error } of failures) printLine(`${node}: failed: ${safe(error)}`)
  })
}

async function onStores(
  connection: Connection,
  options: CtlOptions,
  only: number | undefined,
  changes: string,
): Promise<Outcome[]> {
  const known = await connection.pd.getStores()
  const stores = only === undefined ? known.filter(store => store.state !== 'tombstone') : [mustStore(known, only)]
  if (stores.length === 0) throw new CommandError('NotFound', 'the cluster has no store')
  const trusted =
    options.clusterSecretFile === undefined
      ? undefined
      : openTrusted('config', options.clusterSecretFile, connection.pd)
  try {
    return await Promise.all(
      stores.map(async ({ storeId, address }) => ({
        node: `store ${storeId}`,
        ...(await configure(
          (trusted?.open ?? connection.channel)(address, storeRef(storeId)),
          changes,
          options.timeout / 2,
        )),
      })),
    )
  } finally {
    trusted?.close()
  }
}

async function configure(
  channel: RpcChannel,
  changes: string,
  timeoutMs: number,
): Promise<Settings | { readonly error: string }> {
  const response = await channel.call('Configure', { changes }, { timeoutMs })
  if (!response.answered) return { error: `no response from ${channel.address} (${response.failure.reason})` }
  return response.result.ok ? settingsOf(response.result.value) : { error: errorText(response.result.error) }
}
