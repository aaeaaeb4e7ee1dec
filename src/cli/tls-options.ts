import { Option, type Command } from 'commander'
import { usageError } from '../runtime/process/command-error.js'
import { tlsVariables } from '../security/command-tls.js'

type Paths = { readonly [Name in keyof typeof tlsVariables]?: string }

const flags = {
  caPath: ['--ca-path <file>', 'TLS: trusted CA certificates (PEM)'],
  certPath: ['--cert-path <file>', 'TLS: client certificate (PEM)'],
  keyPath: ['--key-path <file>', 'TLS: private key of the certificate (PEM)'],
} as const
const names = Object.keys(flags) as (keyof typeof flags)[]

/** Gives the TLS flags to `command` if it connects to a cluster. `commandTls` then returns the certificate. */
export function addTlsOptions(command: Command): void {
  const has = (flag: string): boolean => command.options.some(option => option.long === flag)
  // Nodes have these flags as configuration keys, and the playground's --pd is a count.
  if (has('--ca-path') || command.name() === 'playground' || !(has('--pd') || has('--status-addr'))) return
  for (const name of names) command.addOption(new Option(flags[name][0], flags[name][1]).env(tlsVariables[name]))
  command.hook('preAction', () => {
    const options = command.opts<Paths & { readonly pd?: unknown }>()
    // Without --pd, bench and verify start a plaintext cluster of their own.
    const isOwnCluster = has('--pd') && options.pd === undefined
    for (const name of names) {
      const isFlag = command.getOptionValueSource(name) === 'cli'
      if (isOwnCluster && isFlag)
        throw usageError(`${flags[name][0].split(' ')[0]} is for an existing cluster: add --pd`)
      if (isOwnCluster || isFlag) process.env[tlsVariables[name]] = isOwnCluster ? '' : options[name]
    }
  })
}
