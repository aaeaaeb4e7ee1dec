/** The running cluster, as `karst ctl` and the status ports show it. A host is stopped on the same checks as by hand. */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import type { TLSSocket } from 'node:tls'
import { programPath } from '#package'
import type { Grant } from '../meta/grants.js'
import { isObject, parseJson } from '../common/encoding/json.js'
import type { ObstacleLists } from '../common/obstacles.js'
import type { Problem } from '../meta/problems.js'
import { CommandError, exitCodes } from '../runtime/process/command-error.js'
import { commandTls, tlsEnvironment } from '../security/command-tls.js'
import { httpGet } from '../runtime/network/http-get.js'
import type { ClusterEvent } from '../wire/event-messages.js'
import { ports, withoutPort, withPort, type Service } from './layout.js'
import { adminFiles } from './state.js'

export interface Health {
  /** Empty if `karst ctl status` exits with 0. */
  readonly problems: readonly string[]
  /** The same problems, with their kinds. */
  readonly details: readonly Problem[]
  readonly members: readonly {
    readonly name: string
    readonly role?: string
    readonly isLeader: boolean
    readonly answers: boolean
  }[]
}

/** The part of `karst ctl status --json` that is read here. */
export interface StatusJson {
  readonly members: Health['members']
  readonly problems: readonly Problem[]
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

export interface LiveGrant extends Grant {
  readonly keyspaceName: string | null
}

/** Every method throws a CommandError with the reason if it fails. */
export interface LiveCluster {
  health(): Promise<Health>
  nodes(): Promise<readonly LiveNode[]>
  /** Why a node and a PD member, each given by its name, cannot stop now; empty if they can. */
  stopObstacles(node: string | undefined, member: string | undefined): Promise<readonly string[]>
  /** Returns when the node is safe to stop, and leads no region if PD can move its leaders. */
  beginMaintenance(name: string, stopsPd: boolean): Promise<void>
  endMaintenance(name: string): Promise<void>
  /** Fails unless `/ready` returns 200. */
  ready(address: string, service: Service): Promise<void>
  /** The settings that the service has in effect, by key. */
  settings(address: string, service: Service): Promise<Readonly<Record<string, unknown>>>
  /** Adds events to the history. PD ignores those that it has. */
  record(events: readonly ClusterEvent[]): Promise<void>
  /** The page `/metrics`, which for a node includes its stores. */
  metrics(address: string, service: Service): Promise<string>
  grants(): Promise<readonly LiveGrant[]>
  keyspaceNames(): Promise<readonly string[]>
  /** @param keyspace  a number, or a name, which is created if it is new @param access  undefined withdraws the grant */
  grant(
    name: string,
    keyspace: string | number,
    access: Grant['access'] | undefined,
    options?: { readonly despiteRole: boolean },
  ): Promise<void>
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

const responseMsMax = 10_000
const outputBytesMax = 64 << 20

export const healthOf = ({ problems, members }: StatusJson): Health => ({
  problems: problems.map(one => one.text),
  details: problems,
  members,
})

/**
 * Whether an obstacle that `karst ctl` names for a node still allows a restart. If PD cannot move the leaders, the node hands them over
 * when it stops. `karst ctl` also assumes that the host's PD member stops.
 */
export const allowsRestart = (kind: string, stopsPd: boolean): boolean =>
  kind === 'scheduling-paused' || kind === 'leaders-left' || (kind === 'pd-quorum' && !stopsPd)

const targetOf = (node: string | undefined, member: string | undefined): string[] =>
  [node ?? [], member === undefined ? [] : `--member=${member}`].flat()

const againstRestart = ({ obstacles, obstacleKinds }: ObstacleLists, member: string | undefined): string[] =>
  obstacles.filter((_, at) => !allowsRestart(obstacleKinds?.[at] ?? 'other', member !== undefined))

/** @param tlsFolder  the cluster's folder, if it has TLS */
async function getPage(target: string, path: string, tlsFolder: string | undefined): Promise<IncomingMessage> {
  const credentials = tlsFolder === undefined ? undefined : commandTls(adminFiles(tlsFolder))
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
          error?: { message: string; details?: { summary?: string } }
        }
        // The summary lacks the advice, which is about the flags of `karst ctl`.
        if (error === undefined) resolve(result as T)
        else
          reject(
            new CommandError('CtlFailed', error.details?.summary ?? error.message, exitCodes.failed, error.details),
          )
      })
    })
  const get = (address: string, service: Service, path: string): Promise<IncomingMessage> =>
    getPage(withPort(address, ports[service].status), path, tls ? folder : undefined)
  const keyspaceNames = async (): Promise<string[]> =>
    (await ctl<{ keyspaces: { name: string }[] }>('keyspace', 'list')).keyspaces.map(({ name }) => name)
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
    stopObstacles: async (node, member) => againstRestart(await ctl('can-stop', ...targetOf(node, member)), member),
    beginMaintenance: async (name, stopsPd) => {
      await ctl('node', 'maintenance', name).catch((error: unknown) => {
        const kinds = (error as CommandError).details?.['obstacleKinds'] as readonly string[] | undefined
        if (kinds?.every(kind => allowsRestart(kind, stopsPd)) !== true) throw error
      })
    },
    endMaintenance: name => ctl('node', 'maintenance', name, '--end'),
    ready: async (address, service) => {
      const response = await get(address, service, '/ready?verbose')
      const body = await text(response).catch(String)
      if (response.statusCode !== 200)
        throw new CommandError('NotReady', `/ready returns ${response.statusCode}: ${body.trim().replace(/\s+/g, ' ')}`)
    },
    settings: async (address, service) => {
      const response = await get(address, service, '/config')
      const parsed = parseJson(await text(response).catch(String))
      if (response.statusCode === 200 && parsed.ok && isObject(parsed.value)) return parsed.value
      throw new CommandError('NotReady', `${address}: /config returns ${response.statusCode}`)
    },
    record: events => ctl('events', `--record=${JSON.stringify(events)}`),
    metrics: async (address, service) => {
      const response = await get(address, service, '/metrics')
      const body = await text(response).catch(() => undefined)
      if (response.statusCode === 200 && body !== undefined) return body
      throw new CommandError('NotReady', `/metrics returns ${response.statusCode}: ${body?.trim() ?? 'it was cut off'}`)
    },
    grants: async () => (await ctl<{ grants: LiveGrant[] }>('grant', 'list')).grants,
    keyspaceNames,
    grant: async (name, keyspace, access, options) => {
      if (typeof keyspace === 'string' && !(await keyspaceNames()).includes(keyspace))
        await ctl('keyspace', 'create', keyspace)
      const flags = [
        ...(access === 'read-only' ? ['--read-only'] : []),
        ...(options?.despiteRole ? ['--despite-role'] : []),
      ]
      await ctl('grant', access === undefined ? 'remove' : 'add', name, String(keyspace), ...flags)
    },
    fingerprint: async (address, service) => {
      const response = await get(address, service, '/live')
      const { fingerprint256 } = (response.socket as TLSSocket).getPeerCertificate()
      response.destroy()
      return fingerprint256
    },
  }
}
