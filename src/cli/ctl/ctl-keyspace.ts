import type { Command } from 'commander'
import type { ClusterLink } from '../../backup/cluster-link.js'
import type * as removal from '../../backup/remove-keyspace.js'
import { findKeyspace, keyspacePages } from '../../client/keyspace-names.js'
import { keyspaceChange, keyspaceIdMax, keyspacesOf } from '../../meta/keyspaces.js'
import { bytesText } from '../../common/metrics/number-text.js'
import { Registry } from '../../meta/registry.js'
import type { KeyspaceInfo } from '../../pd/api.js'
import { CommandError, exitCodes, usageError } from '../../runtime/process/command-error.js'
import { integerOption } from '../arguments.js'
import { askLine } from '../confirm.js'
import { readRegistry } from '../grants.js'
import { printJson, printLine, printNote, printTable } from '../output.js'
import { hasTimeout, startTimeLimit, timeLeftMs } from '../time-limit.js'
import { onCluster, type CtlOptions } from './ctl-cluster.js'

const help = `
Examples:
  karst ctl keyspace create shop
  karst ctl keyspace create legacy --id 7     name a number that applications already use
  karst ctl keyspace disable shop             stores refuse it; its data stays
  karst ctl keyspace remove shop              delete a disabled keyspace with all its data

Clients select a keyspace with connect({ keyspace: 'shop' }) or karst kv --keyspace shop.`

/** The time limit for deleting a keyspace's keys, without --timeout. */
const removalMs = 2 * 60_000

interface RemoveOptions {
  readonly confirm?: string
  readonly ignoreFeeds?: true
}

/** Loads the backup module only when it is needed, because no other `ctl` command uses it. */
async function onLink<T>(
  command: Command,
  run: (link: ClusterLink, tools: typeof removal, options: CtlOptions) => Promise<T>,
): Promise<T> {
  const options = command.optsWithGlobals<CtlOptions>()
  const [{ withLink }, tools] = [await import('../backup/link.js'), await import('../../backup/remove-keyspace.js')]
  return await withLink(options, link => run(link, tools, options))
}

async function list(_options: unknown, command: Command): Promise<void> {
  await onLink(command, async (link, { surveyKeyspaces }, { json }) => {
    const rows: (KeyspaceInfo & { readonly approximateBytes: number })[] = []
    let silent: readonly number[] = []
    for await (const page of keyspacePages(link.pd)) {
      const survey = await surveyKeyspaces(link, { ids: page.map(({ id }) => id), subject: 'sizes' }, silent)
      silent = survey.silent
      const sizeAt = (at: number): number => survey.responses.reduce((sum, { sizes }) => sum + (sizes[at] ?? 0), 0)
      rows.push(...page.map((keyspace, at) => ({ ...keyspace, approximateBytes: sizeAt(at) })))
    }
    if (json) return printJson({ keyspaces: rows, silentStores: silent })
    printTable(
      ['name', 'id', 'state', 'size'],
      rows.map(({ name, id, state, approximateBytes }) => [name, id, state, bytesText(approximateBytes)]),
    )
    if (silent.length > 0) printNote(`warning: the sizes lack the regions that store ${silent.join(', ')} leads`)
  })
}

async function change(command: Command, action: string, name: string, id?: number): Promise<void> {
  await onCluster(command, async ({ pd }, { json }) => {
    const { keyspace, unconfirmedStoreIds: unconfirmed } = await pd.changeKeyspace({ action, name, id })
    if (json) return printJson({ ok: true, keyspace, unconfirmedStores: unconfirmed })
    printLine(`${action === 'create' ? 'created' : action} keyspace ${name}, number ${keyspace.id}`)
    if (unconfirmed.length > 0)
      printNote(
        `warning: store ${unconfirmed.join(', ')} has not confirmed this, and applies it when it next reaches PD`,
      )
  })
}

/** Like `create --id`, but the name may exist: `karst cluster deploy` creates the names of its topology. */
async function adopt(name: string, id: number, _options: unknown, command: Command): Promise<void> {
  await onLink(command, async (link, _tools, { json }) => {
    const keyspaces = keyspacesOf(await readRegistry(link.pd))
    const own = keyspaces.byName(name)
    const owner = keyspaces.byId(id)
    if (own?.id === 0) throw new CommandError('Refused', `keyspace ${name} cannot be changed`)
    if (owner !== undefined && owner !== own)
      throw new CommandError('Refused', `the number ${id} belongs to keyspace "${owner.name}", which is ${owner.state}`)
    if (own === undefined) await link.pd.changeKeyspace({ action: 'create', name, id })
    else {
      const registry = Registry.of(1, [keyspaceChange({ ...own, id })]).encode()
      await link.callPd('RestoreRegistry', { registry, isCheck: false, renumbers: true })
    }
    if (json) printJson({ ok: true, keyspace: await findKeyspace(link.pd, name) })
    else printLine(`keyspace ${name} has the number ${id} and its rows. Restart the clients that are connected to it`)
  })
}

async function exchange(name: string, otherName: string, _options: unknown, command: Command): Promise<void> {
  await onCluster(command, async ({ pd }, { json }) => {
    if (name === otherName) throw usageError('an exchange needs two keyspaces')
    const { id } = await findKeyspace(pd, otherName)
    const holder = await findKeyspace(pd, name)
    const { keyspace } = await pd.changeKeyspace({ action: 'exchange', name, id }).catch(async (error: unknown) => {
      // PD's leader may have changed after it had disabled the keyspace.
      const reopen = async (): Promise<void> => {
        const present = await findKeyspace(pd, name)
        if (present.id === holder.id && present.state === 'disabled')
          await pd.changeKeyspace({ action: 'enabled', name, id: holder.id })
      }
      if (holder.state === 'enabled')
        await reopen().catch(() =>
          printNote(`warning: keyspace ${name} may be disabled, or exchanged: see karst ctl keyspace list`),
        )
      throw error
    })
    if (json) return printJson({ ok: true, keyspace })
    printLine(`keyspace ${name} has the number ${id} and its rows. Restart the clients that are connected to it`)
    printLine(`its previous rows are in the disabled keyspace ${otherName}. The same command undoes this`)
  })
}

async function confirm({ name, id }: KeyspaceInfo, given: string | undefined): Promise<void> {
  if (given === undefined && !process.stdin.isTTY)
    throw usageError(`this deletes all data of keyspace ${name}. Nothing was changed. To go on, add --confirm ${name}`)
  const question = `This permanently deletes all data of keyspace ${name} (number ${id}). Type its name to go on: `
  if ((given ?? (await askLine(question))) !== name)
    throw new CommandError('Cancelled', `that is not the name ${name}. Nothing was changed`, exitCodes.failed)
}

async function remove(name: string, given: RemoveOptions, command: Command): Promise<void> {
  await onLink(command, async (link, { fetchRegistry, isFenceRefusal, removeKeyspace }, { json, timeout }) => {
    const registry = await fetchRegistry(link)
    const keyspace = await findKeyspace(link.pd, name)
    if (keyspace.id === 0) throw new CommandError('Refused', `keyspace ${name} cannot be removed`)
    if (keyspace.state === 'enabled')
      throw new CommandError(
        'Refused',
        `keyspace ${name} is enabled. Disable it first: karst ctl keyspace disable ${name}`,
      )
    await confirm(keyspace, given.confirm)
    if (hasTimeout(command)) startTimeLimit(timeout)
    const timeoutMs = Math.min(removalMs, timeLeftMs())
    try {
      await removeKeyspace(link, keyspace, { registry, ignoresFeeds: given.ignoreFeeds === true, timeoutMs })
    } catch (error) {
      // The name may be that of a later restore by now, which the same command would abandon.
      if (isFenceRefusal(error)) throw error
      const state = (await findKeyspace(link.pd, name).catch(() => undefined))?.state
      if (error instanceof Error)
        error.message +=
          state === undefined || state === 'tombstone'
            ? '\nThe removal may be unfinished: run this command again'
            : '\nNothing was deleted'
      throw error
    }
    if (json) printJson({ ok: true, keyspace: { ...keyspace, state: 'removed' } })
    else printLine(`removed keyspace ${name}. The stores are freeing its space. The next backup must be a full one`)
  })
}

/** Adds `ctl keyspace`. */
export function addKeyspaces(ctl: Command): void {
  const keyspace = ctl
    .command('keyspace')
    .description('list, create, disable and remove named keyspaces')
    .addHelpText('after', help)
    .action(list)
  keyspace.command('list').description('list the named keyspaces with their approximate sizes').action(list)
  keyspace
    .command('create <name>')
    .description('create a keyspace, with a number that has no data')
    .option('--id <number>', 'take this number, with any data that it has', integerOption(1, keyspaceIdMax))
    .action((name: string, { id }: { readonly id?: number }, command: Command) => change(command, 'create', name, id))
  keyspace
    .command('adopt')
    .description(
      'name the rows of a number, as after a restore; a keyspace of that name without data moves there with its grants',
    )
    .argument('<name>', 'the name to give them')
    .argument('<number>', 'a number that has no name', integerOption(1, keyspaceIdMax))
    .action(adopt)
  keyspace
    .command('exchange')
    .description('undo or redo `backup restore --replace`; each name keeps its grants')
    .argument('<name>', 'the keyspace that clients use; it is enabled afterwards')
    .argument('<other>', 'the disabled keyspace with its other rows')
    .action(exchange)
  keyspace
    .command('disable <name>')
    .description('make the stores refuse a keyspace; its data stays')
    .action((name: string, _options: unknown, command: Command) => change(command, 'disabled', name))
  keyspace
    .command('enable <name>')
    .description('serve a disabled keyspace again')
    .action((name: string, _options: unknown, command: Command) => change(command, 'enabled', name))
  keyspace
    .command('remove <name>')
    .description('permanently delete a disabled keyspace and its data')
    .option('--confirm <name>', 'its name once more, instead of the question on the terminal')
    .option('--ignore-feeds', 'remove it although a change feed covers it')
    .action(remove)
}
