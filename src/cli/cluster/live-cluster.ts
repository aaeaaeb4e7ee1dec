/** The running cluster, as `karst ctl` and the status ports show it. A host is stopped on the same checks as by hand. */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import type { TLSSocket } from 'node:tls'
import { programPath } from '#package'
import { problemKindsWith } from '../../common/cluster/conditions.js'
import { isObject, parseJson } from '../../common/encoding/json.js'
import { commandTls, tlsEnvironment } from '../../server/network/command-tls.js'
import { httpGet } from '../../server/network/http-get.js'
import { CommandError } from '../output.js'
import { ports, withoutPort, withPort } from './layout.js'
import type { Service } from './layout.js'
import { adminFiles } from './state.js'

export interface Health {
  /** Empty if `karst ctl status` exits with 0. */
  readonly problems: readonly string[]
  /** The problems that make it unsafe to stop a host. */
  readonly obstacles: readonly string[]
  readonly members: readonly {
    readonly name: string
    readonly role?: string
    readonly isLeader: boolean
    readonly answers: boolean
    /** Why it could not start again, such as a lost master key. */
    readonly stopBars?: readonly string[]
  }[]
}

/** The part of `karst ctl status --json` that is read here. */
export interface StatusJson {
  readonly members: Health['members']
  readonly problems: readonly { readonly kind: string; readonly text: string }[]
}

export interface LiveStore {
  readonly id: number
  /** The address of its host. */
  readonly host: string
  readonly isOffline: boolean
  readonly responds: boolean
}

export interface LiveNode {
  /** The name that `karst ctl node` takes. */
  readonly name: string
  readonly isInMaintenance: boolean
  /** The stores that are not tombstones. */
  readonly stores: readonly LiveStore[]
}

/** Every method throws a CommandError with the reason if it fails. */
export interface LiveCluster {
  health(): Promise<Health>
  nodes(): Promise<readonly LiveNode[]>
  /** Returns when the node leads no region and is safe to stop. */
  beginMaintenance(name: string): Promise<void>
  endMaintenance(name: string): Promise<void>
  /** Fails unless `/ready` returns 200. */
  ready(address: string, service: Service): Promise<void>
  /** The SHA-256 fingerprint of the certificate that the service presents. */
  fingerprint(address: string, service: Service): Promise<string>
}

/** The stores of a host that are not being removed. */
export const storesOn = (nodes: readonly LiveNode[], address: string): LiveStore[] =>
  nodes.flatMap(node => node.stores).filter(store => store.host === address && !store.isOffline)

/** After a reinstallation, the old node may still have offline stores at the address. */
export const nodeOn = (nodes: readonly LiveNode[], address: string): LiveNode | undefined =>
  nodes.find(node => storesOn([node], address).length > 0) ??
  nodes.find(node => node.stores.some(store => store.host === address))

/**
 * The problems that a restart would not make worse. Stores have different versions throughout a rolling upgrade. PD replicates GC's holds
 * and the log backup's progress, and new settings may be what a log backup needs. A kind that this release does not know is an obstacle.
 */
const harmlessKinds = [
  'versions',
  'gc-paused',
  'gc-hold-stale',
  'log-backup-stalled',
  'log-backup-paused',
  'log-backup-failed',
  'log-backup-lost',
  ...problemKindsWith('allowsRestarts'),
]
const responseMsMax = 10_000
const outputBytesMax = 64 << 20

export function healthOf({ problems, members }: StatusJson): Health {
  const obstacles = problems.filter(({ kind }) => !harmlessKinds.includes(kind))
  const bars = problems.filter(({ kind }) => problemKindsWith('barsStop').includes(kind)).map(one => one.text)
  return {
    problems: problems.map(one => one.text),
    obstacles: obstacles.map(one => one.text),
    // PD keeps the last report of a member that has stopped since.
    members: members.map(member => ({
      ...member,
      stopBars: bars.filter(bar => member.answers && bar.startsWith(`PD member ${member.name} `)),
    })),
  }
}

export function openLiveCluster(folder: string, tls: boolean, timeoutMs: number): LiveCluster {
  const ctl = <T>(...args: string[]): Promise<T> =>
    new Promise((resolve, reject) => {
      // Without the TLS variables, which may name the certificate of another cluster.
      const env = { ...process.env, ...tlsEnvironment({}) }
      const words = [programPath, 'ctl', ...args, '--json', `--cluster=${folder}`]
      execFile(process.execPath, words, { env, maxBuffer: outputBytesMax, timeout: timeoutMs }, (_error, out, err) => {
        const parsed = parseJson(out)
        const result = parsed.ok && isObject(parsed.value) ? parsed.value : undefined
        const { error } = (result ?? { error: { message: `karst ctl ${args.join(' ')} did not finish ${err}` } }) as {
          error?: { message: string }
        }
        if (error === undefined) resolve(result as T)
        else
          reject(new CommandError('CtlFailed', error.message.replace(/\. (Nothing was|It stays in|Check --pd).*/s, '')))
      })
    })
  const get = async (address: string, service: Service, path: string): Promise<IncomingMessage> => {
    const target = withPort(address, ports[service].status)
    const credentials = tls ? commandTls(adminFiles(folder)) : undefined
    try {
      const request = httpGet(target, path, credentials, { agent: false, signal: AbortSignal.timeout(responseMsMax) })
      return (
        (await once(
          request.on('error', () => {}),
          'response',
        )) as [IncomingMessage]
      )[0]
    } catch (error) {
      throw new CommandError('Unreachable', `this machine cannot reach ${target}: ${(error as Error).message}`)
    }
  }
  return {
    health: async () => healthOf(await ctl<StatusJson>('status')),
    nodes: async () => {
      const [{ nodes }, { stores }] = await Promise.all([
        ctl<{ nodes: { name: string; state: string; storeIds: number[] }[] }>('node', 'list'),
        ctl<{ stores: { id: number; address: string; state: string; answers: boolean | null }[] }>('store'),
      ])
      return nodes.map(({ name, state, storeIds }) => ({
        name,
        isInMaintenance: state === 'maintenance',
        stores: stores
          .filter(({ id }) => storeIds.includes(id))
          .map(store => ({
            id: store.id,
            host: withoutPort(store.address),
            isOffline: store.state === 'offline',
            responds: store.answers === true,
          })),
      }))
    },
    beginMaintenance: name => ctl('node', 'maintenance', name),
    endMaintenance: name => ctl('node', 'maintenance', name, '--end'),
    ready: async (address, service) => {
      const response = await get(address, service, '/ready?verbose')
      const body = await text(response).catch(String)
      if (response.statusCode !== 200)
        throw new CommandError('NotReady', `/ready returns ${response.statusCode}: ${body.trim().replace(/\s+/g, ' ')}`)
    },
    fingerprint: async (address, service) => {
      const response = await get(address, service, '/live')
      const { fingerprint256 } = (response.socket as TLSSocket).getPeerCertificate()
      response.destroy()
      return fingerprint256
    },
  }
}
