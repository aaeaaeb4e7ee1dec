/** `karst ctl encryption`: shows what is encrypted under which key, rotates data keys, and rewrites old files. */
import { InvalidArgumentError, type Command } from 'commander'
import { errorText } from '../../common/error-text.js'
import { bytesText } from '../../dashboard/format.js'
import { formatBytes, parseBytes } from '../../config/units.js'
import type { Connection } from '../../client/connect/connection.js'
import { withoutScheme } from '../../runtime/network/advertise.js'
import { CommandError, exitCodes } from '../../runtime/process/command-error.js'
import {
  rewriteBytesPerSecondMin,
  type EncryptionCommand,
  type EncryptionReport,
} from '../../security/encryption/report.js'
import { memberRef, storeRef, type NodeRef, type RpcChannel } from '../../transport/api.js'
import { printJson, printLine, printTable, safe } from '../output.js'
import { pause } from '../time-limit.js'
import { idOption, mustStore, onCluster } from './ctl-cluster.js'
import { openTrusted } from './trusted-channels.js'

interface EncryptionOptions {
  readonly store?: number
  readonly member?: string
  readonly rate?: number
  readonly wait?: true
}
interface Target {
  readonly ref: NodeRef
  readonly node: string
  readonly address: string
}
type Outcome = { readonly node: string } & (EncryptionReport | { readonly error: string })

const help = `
Examples:
  karst ctl encryption                          the bytes under each data key and in plaintext, on every store and PD member
  karst ctl encryption rotate                   start new data keys now
  karst ctl encryption rewrite --rate 100MiB    bring old files under the current key, and then drop the old keys
  karst ctl encryption rewrite --store 3 --wait --timeout 2h
  karst ctl encryption stop
  karst ctl encryption reseal                   save the data of running nodes whose master key file was overwritten

A rewrite continues if this command is interrupted, and ends if its node restarts. Where encryption is off, it decrypts the files.
To change the master key, edit the node's configuration file and send it SIGHUP.`

const defaultRate = 32 << 20
const pollMs = { first: 100, max: 5_000 }
const requestMsMax = 60_000

function rateOption(text: string): number {
  const bytes = parseBytes(text)
  if (bytes !== undefined && bytes >= rewriteBytesPerSecondMin) return bytes
  throw new InvalidArgumentError(`give a size of at least ${formatBytes(rewriteBytesPerSecondMin)}, such as 32MiB`)
}

export function addEncryption(ctl: Command): void {
  const encryption = ctl
    .command('encryption')
    .description('show and maintain the encryption of data at rest')
    .addHelpText('after', help)
  const add = (action: EncryptionCommand['action'], description: string): Command =>
    encryption
      .command(action, { isDefault: action === 'status' })
      .description(description)
      .option('--store <id>', 'only this store', idOption)
      .option('--member <name>', 'only this PD member')
      .action((given: EncryptionOptions, command: Command) =>
        run(command, given, action === 'rewrite' ? { action, bytesPerSecond: given.rate ?? defaultRate } : { action }),
      )
  add('status', 'list the bytes under each data key and in plaintext')
  add('rotate', 'start a new data key for new files')
  add('reseal', 'save the data keys again, under the master key that its file holds now')
  add('rewrite', 'rewrite files that are not under the current data key, and drop the keys that they had')
    .option(
      '--rate <size>',
      `bytes per second on each store and PD member (default: ${formatBytes(defaultRate)})`,
      rateOption,
    )
    .option('--wait', 'return when all rewrites have ended')
  add('stop', 'stop a rewrite')
}

async function targetsOf({ pd }: Connection, { store, member }: EncryptionOptions): Promise<Target[]> {
  const isAll = store === undefined && member === undefined
  const stores = await pd.getStores()
  const members = await pd.getMembers()
  if (member !== undefined && !members.some(({ name }) => name === member))
    throw new CommandError(
      'NotFound',
      `there is no PD member ${member}; there are ${members.map(({ name }) => name).join(', ')}`,
    )
  return [
    ...members
      .filter(({ name }) => isAll || name === member)
      .map(({ name, memberId, clientUrls }) => ({
        node: `pd ${name}`,
        ref: memberRef(memberId),
        address: withoutScheme(clientUrls[0] ?? ''),
      })),
    ...(store === undefined
      ? stores.filter(({ state }) => isAll && state !== 'tombstone')
      : [mustStore(stores, store)]
    ).map(({ storeId, address }) => ({ node: `store ${storeId}`, ref: storeRef(storeId), address })),
  ]
}

async function send(
  channel: RpcChannel,
  command: EncryptionCommand,
  timeoutMs: number,
): Promise<EncryptionReport | { error: string }> {
  const response = await channel.call(
    'Configure',
    { changes: '{}', encryption: JSON.stringify(command) },
    { timeoutMs },
  )
  if (!response.answered) return { error: `no response from ${channel.address} (${response.failure.reason})` }
  const { result } = response
  return result.ok ? (JSON.parse(result.value.encryption!) as EncryptionReport) : { error: errorText(result.error) }
}

async function run(command: Command, given: EncryptionOptions, first: EncryptionCommand): Promise<void> {
  await onCluster(command, async (connection, options) => {
    const targets = await targetsOf(connection, given)
    const trusted =
      options.clusterSecretFile === undefined
        ? undefined
        : openTrusted('encryption', options.clusterSecretFile, connection.pd)
    const serve = async ({ node, address, ref }: Target): Promise<Outcome> => {
      const call = (sent: EncryptionCommand): ReturnType<typeof send> =>
        send((trusted?.open ?? connection.channel)(address, ref), sent, Math.min(options.timeout / 2, requestMsMax))
      let result = await call(first)
      for (let ms = pollMs.first; given.wait && 'rewrite' in result && result.rewrite.state === 'running'; ms *= 1.5) {
        await pause(Math.min(Math.ceil(ms), pollMs.max), 'a rewrite is still running')
        result = await call({ action: 'status' })
      }
      return { node, ...result }
    }
    const nodes = await Promise.all(targets.map(serve)).finally(() => trusted?.close())
    const isOk = nodes.every(
      one =>
        !('error' in one) &&
        one.problem === null &&
        one.damagedBytes === 0 &&
        (!given.wait || one.rewrite.state === 'done'),
    )
    if (!isOk) process.exitCode = exitCodes.failed
    if (options.json) printJson({ ok: isOk, nodes })
    else print(nodes, given.wait === true)
  })
}

function print(nodes: readonly Outcome[], hasWaited: boolean): void {
  const rows = nodes.flatMap(one => {
    if ('error' in one) return []
    const { node, method, keys, plaintextBytes, damagedBytes } = one
    return [
      ...keys.map(key => [node, key.id, key.method, key.createdAt, bytesText(key.bytes), key.isCurrent ? 'yes' : '']),
      [node, 'none', 'plaintext', '', bytesText(plaintextBytes), method === 'plaintext' ? 'yes' : ''],
      ...(damagedBytes > 0 ? [[node, 'unknown', 'damaged', '', bytesText(damagedBytes), '']] : []),
    ]
  })
  if (rows.length > 0) printTable(['node', 'data key', 'method', 'created', 'size', 'for new files'], rows)
  for (const one of nodes) {
    const say = (text: string): void => {
      printLine(`${one.node}: ${safe(text)}`)
    }
    if ('error' in one) {
      say(`failed: ${one.error}`)
      continue
    }
    const { state, bytes, detail } = one.rewrite
    if (one.masterKey !== null)
      say(
        `the master key is ${one.masterKey}${one.masterKeyFingerprint ? `, with the fingerprint ${one.masterKeyFingerprint}` : ''}`,
      )
    if (one.problem !== null) say(one.problem)
    if (state !== 'none') say(`rewrite ${state}, ${bytesText(bytes)} copied${detail === '' ? '' : `: ${detail}`}`)
    else if (hasWaited) say('the node restarted during its rewrite: run the command again')
  }
}
