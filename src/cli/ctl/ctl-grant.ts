import type { Command } from 'commander'
import { grantsOf } from '../../meta/grants.js'
import { keyspacesOf } from '../../meta/keyspaces.js'
import type { Registry } from '../../meta/registry.js'
import { CommandError } from '../../runtime/process/command-error.js'
import { keyspaceNumber, readRegistry, unconfirmedText } from '../grants.js'
import { printJson, printLine, printTable, safe } from '../output.js'
import { onCluster } from './ctl-cluster.js'

const nameIn = (registry: Registry, keyspace: number): string | undefined => keyspacesOf(registry).byId(keyspace)?.name

/** Adds `ctl grant`, which limits certificates to keyspaces. */
export function addGrants(ctl: Command): void {
  const grant = ctl.command('grant').description('list the certificates that are limited to keyspaces').action(list)
  grant.command('list').description('list the grants').action(list)
  grant
    .command('add <name> <keyspaces...>')
    .description("let a certificate's name read and write keyspaces, given by name or number, and nothing else")
    .option('--read-only', 'let it only read them')
    .option(
      '--despite-role',
      'accept a name that still has a role; the grant limits it on each node once that role is gone',
    )
    .action(
      async (
        name: string,
        named: string[],
        given: { readonly readOnly?: true; readonly despiteRole?: true },
        command: Command,
      ) => {
        await onCluster(command, async ({ pd }, options) => {
          const registry = await readRegistry(pd)
          const access = given.readOnly === true ? 'read-only' : 'read-write'
          const keyspaces = named.map(text => keyspaceNumber(registry, text))
          const unconfirmed = await pd.setGrants(
            keyspaces.map(keyspace => ({ name, keyspace, access })),
            { despiteRoles: given.despiteRole === true },
          )
          if (options.json) return printJson({ ok: true, name, keyspaces, access, unconfirmedStores: unconfirmed })
          printLine(`${safe(name)} has ${access} access to keyspace ${safe(named.join(', '))}`)
          if (unconfirmed.length > 0) printLine(`! ${unconfirmedText(unconfirmed)}`)
        })
      },
    )
  grant
    .command('remove <name> [keyspaces...]')
    .description("withdraw grants of a certificate's name, by default all, and close its connections")
    .action(async (name: string, named: string[], _options: unknown, command: Command) => {
      await onCluster(command, async ({ pd }, options) => {
        const registry = await readRegistry(pd)
        const held = [...(grantsOf(registry).tenant(name)?.keyspaces.keys() ?? [])]
        const keyspaces = named.length === 0 ? held : named.map(text => keyspaceNumber(registry, text))
        const missing = keyspaces.find(keyspace => !held.includes(keyspace))
        if (held.length === 0 || missing !== undefined) {
          const what = held.length === 0 ? '' : ` for keyspace ${missing!}`
          throw new CommandError('NotFound', `${name} has no grant${what}: \`karst ctl grant\` lists them`)
        }
        const unconfirmed = await pd.setGrants(keyspaces.map(keyspace => ({ name, keyspace, access: 'none' })))
        if (options.json) return printJson({ ok: true, name, keyspaces, unconfirmedStores: unconfirmed })
        const texts = keyspaces.map(keyspace => nameIn(registry, keyspace) ?? keyspace)
        printLine(`withdrew the grant of ${safe(name)} for keyspace ${safe(texts.join(', '))}`)
        if (unconfirmed.length > 0) printLine(`! ${unconfirmedText(unconfirmed)}`)
      })
    })
}

async function list(_options: unknown, command: Command): Promise<void> {
  await onCluster(command, async ({ pd }, options) => {
    const registry = await readRegistry(pd)
    const grants = grantsOf(registry).all.map(one => ({ ...one, keyspaceName: nameIn(registry, one.keyspace) ?? null }))
    if (options.json) printJson({ grants })
    else if (grants.length === 0) printLine('no certificate is limited to keyspaces')
    else {
      printTable(
        ['certificate', 'keyspace', 'name', 'access'],
        grants.map(({ name, keyspace, keyspaceName, access }) => [name, keyspace, keyspaceName ?? '', access]),
      )
    }
  })
}
