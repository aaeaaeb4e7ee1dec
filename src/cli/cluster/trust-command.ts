/** `karst cluster withdraw`, `replace-ca` and `recover`: their flags and output. */
import { resolve } from 'node:path'
import type { Command } from 'commander'
import { exitCodes, usageError } from '../../runtime/process/command-error.js'
import { integerOption } from '../arguments.js'
import { isConfirmed } from '../confirm.js'
import { printJson, printLine, printNote } from '../output.js'
import { ClusterFolder } from '../../deploy/folder.js'
import { planRecovery } from '../../deploy/recover.js'
import { refused } from '../../deploy/session.js'
import { openSsh } from '../../deploy/ssh.js'
import { readState, statePath, tlsFolder } from '../../deploy/state.js'
import { change, hostArgument, type ChangeOptions, type Subcommands } from './subcommand.js'
import { expected } from '../../deploy/topology-reader.js'
import { hasReached } from '../../deploy/trust.js'
import { beginNewCa, finishNewCa, withdraw } from '../../deploy/trust-operations.js'

interface RecoverOptions extends ChangeOptions {
  readonly sshUser?: string
  readonly sshPort?: number
  readonly sshConfig?: string
}

const skipping = (command: Command): Command =>
  command.option('--skip <address>', 'leave this host alone, as while it is down; may be repeated', hostArgument)

export function registerTrustCommands({ changing }: Subcommands): void {
  skipping(changing('withdraw', 'refuse all certificates that a client or host has now, and issue it a new one'))
    .argument('<names...>', 'names of clients, or addresses of hosts')
    .action((names: readonly string[], options: ChangeOptions) =>
      change(
        options,
        session => withdraw(session, names, options.skip ?? []),
        false,
        `withdrawn on the cluster's hosts${options.skip?.length ? ', except those that were skipped' : ''}. ` +
          `Names that are in the topology have new certificates in ${tlsFolder(options.cluster)}`,
      ),
    )
  skipping(changing('replace-ca', 'move to a new CA without an outage, also if the key of the old one is lost'))
    .option('--finish', 'once all clients have their new files: move the hosts to the new CA, and drop the old one')
    .action((options: ChangeOptions & { readonly finish?: true }) =>
      options.finish
        ? change(
            options,
            session => finishNewCa(session, options.skip ?? []),
            false,
            'only the new CA is trusted. Copy the folder to a private place',
          )
        : begin(options),
    )
  skipping(changing('recover', 'rebuild a lost folder from the hosts'))
    .argument('<addresses...>', 'one or more hosts of the cluster; the others are found through them', hostArgument)
    .option('--ssh-user <name>', 'as ssh.user in the topology')
    .option('--ssh-port <number>', 'as ssh.port in the topology', integerOption(1, 65_535))
    .option('--ssh-config <file>', 'as ssh.config in the topology')
    .action(recover)
}

const begin = (options: ChangeOptions): Promise<void> =>
  change(
    options,
    session => beginNewCa(session, options.skip ?? []),
    false,
    `the hosts trust both CAs. Give every client ca.pem and its new certificate from ${tlsFolder(options.cluster)}, ` +
      'and then run `karst cluster replace-ca --finish`',
  )

function needsNewCa(path: string): boolean {
  const { topology, certificates } = new ClusterFolder(path)
  return topology.tls && !certificates.hasCaKey && !hasReached(certificates.trust, 'switching')
}

async function recover(seeds: readonly string[], options: RecoverOptions): Promise<void> {
  const { cluster: path, json, sshUser: user, sshPort: port, sshConfig: config } = options
  if (readState(path) !== undefined) {
    if (needsNewCa(path)) return await begin(options)
    throw refused([
      `${path} is not lost: it has ${statePath(path)}. Delete that file, or name another folder with --cluster`,
    ])
  }
  const [aboutUser, isUser] = expected.sshWord
  if (user !== undefined && !isUser(user)) throw usageError(`--ssh-user must be ${aboutUser}`)
  const ssh = { ...(user && { user }), ...(port && { port }), ...(config && { config: resolve(config) }) }
  const remote = openSsh(ssh, path, options.timeout, printNote)
  const { lines: plan, warnings, write } = await planRecovery({ path, remote, ssh, seeds, skipped: options.skip ?? [] })
  for (const warning of warnings) printNote(`warning: ${warning}`)
  ;(json ? printNote : printLine)(['plan:', ...plan].join('\n  '))
  const isApplied = !options.dryRun && (!process.stdin.isTTY || options.yes === true || (await isConfirmed()))
  if (isApplied) {
    write()
    if (needsNewCa(path)) return await begin({ ...options, yes: true })
    const folder = new ClusterFolder(path)
    await folder.issue()
    folder.writeClientFiles()
  }
  const ok = isApplied || options.dryRun === true
  if (!ok) process.exitCode = exitCodes.failed
  if (json) printJson({ ok, isApplied, plan, warnings })
  else
    printLine(
      isApplied
        ? `rebuilt ${path}. \`karst cluster deploy --dry-run\` compares it with the hosts`
        : 'nothing was changed',
    )
}
