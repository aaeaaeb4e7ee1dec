/** `--cluster DIR` of the commands that connect to a cluster. */
import { Option, type Command } from 'commander'
import { tlsVariables } from '../../security/command-tls.js'
import { ports, withPort } from '../../deploy/layout.js'

export const clusterVariable = 'KARST_CLUSTER'
const connectingCommands = ['kv', 'table', 'ctl', 'backup', 'top']

const groupOf = (command: Command): string => (command.parent?.parent ? groupOf(command.parent) : command.name())

/** Gives the flag to `command` if it connects to a cluster. The folder supplies what no flag or variable has given. */
export function addClusterOption(command: Command): void {
  const has = (flag: string): boolean => command.options.some(option => option.long === flag)
  if (!connectingCommands.includes(groupOf(command)) || !(has('--pd') || command.name() === 'top')) return
  const help = 'take the addresses and the admin certificate from this folder of `karst cluster`'
  command.addOption(new Option('--cluster <dir>', help).env(clusterVariable))
  command.hook('preAction', async () => {
    const { cluster: folder = '' } = command.optsWithGlobals<{ readonly cluster?: string }>()
    if (folder === '') return
    const { addressesOf, adminFiles, mustState, secretPath } = await import('../../deploy/state.js')
    const state = mustState(folder)
    const supply = (name: string, value: unknown): void => {
      if (command.getOptionValueSource(name) !== 'cli') command.setOptionValue(name, value)
    }
    const [name, port] = has('--pd') ? ['pd', ports.pd.client] : ['statusAddr', ports.pd.status]
    const own = addressesOf(state, 'pd').map(address => withPort(address, port))
    const isFlag = command.getOptionValueSourceWithGlobals('cluster') === 'cli'
    const given =
      command.getOptionValueSourceWithGlobals(name) === 'cli' ? String(command.optsWithGlobals()[name]) : undefined
    // The variable must not send this cluster's credentials to another one.
    if (!isFlag && given !== undefined && !own.some(address => given.includes(address))) return
    supply(name, own)
    // Under TLS the certificate decides the role, and only a command that acts as PD needs the secret.
    if (has('--cluster-secret-file') && (!state.tls || command.name() === 'unsafe-recover'))
      supply('clusterSecretFile', secretPath(folder))
    for (const [key, path] of Object.entries(state.tls ? adminFiles(folder) : {}) as [
      keyof typeof tlsVariables,
      string,
    ][])
      process.env[tlsVariables[key]] = (!isFlag && process.env[tlsVariables[key]]) || path
  })
}
