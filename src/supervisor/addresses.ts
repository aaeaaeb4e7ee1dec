/** Assigns ports to a node's stores. A store keeps its ports until the configuration moves their base. */
import { createServer } from 'node:net'
import type { ConfigValues } from '../config/load.js'
import { isCode } from '../runtime/files/files.js'
import { hostOf, portOf, secondPortStep } from '../runtime/network/advertise.js'
import { loopbackPorts } from '../runtime/network/loopback-ports.js'
import { StartupError } from '../runtime/process/startup-error.js'
import type { Listeners, NodeRecord, StoreRecord } from './record.js'

type Bases = NodeRecord['bases']
type Series = keyof Listeners

const addr = 'server.addr'
const statusAddr = 'server.status-addr'
const grpcAddr = 'server.grpc-addr'
const standardAddr = 'server.standard-grpc-addr'
const addressKeys = [
  addr,
  statusAddr,
  grpcAddr,
  standardAddr,
  'server.advertise-addr',
  'server.advertise-status-addr',
  'server.advertise-standard-grpc-addr',
]
const allSeries: readonly Series[] = ['address', 'grpc', 'standardGrpc', 'status']
/** The offsets from the port of `server.addr` to the node's status port, and to the first store's status port. */
const steps = { nodeStatus: 20, storeStatus: 2_000 }
const portMax = 65_535

const plus = (address: string, step: number): number => (portOf(address) === 0 ? 0 : portOf(address) + step)

/** With `server.addr`, the configuration decides all addresses. Without it, the recorded ones are the defaults. */
export function basesOf(values: ConfigValues, recorded: Bases): Bases {
  const earlier = values.isGiven(addr) ? {} : recorded
  const bases = Object.fromEntries(
    addressKeys.map(key => [key, values.isGiven(key) ? values.text(key) : (earlier[key] ?? values.text(key))]),
  )
  if (values.isGiven(statusAddr) || statusAddr in earlier) return bases
  return { ...bases, [statusAddr]: `${hostOf(bases[statusAddr]!)}:${plus(bases[addr]!, steps.nodeStatus)}` }
}

/** The first address of each series. '': the stores have no such listener. Port 0: any free ports. */
function firstsOf(bases: Bases): Listeners {
  const [address = '', status = '', grpc = '', standard = ''] = [addr, statusAddr, grpcAddr, standardAddr].map(
    key => bases[key],
  )
  return {
    address,
    grpc,
    status: status && `${hostOf(status)}:${plus(address, steps.storeStatus)}`,
    // The standard gRPC port defaults to the store's port plus 1000. For a random store port that may be taken, so pick a free one
    // instead.
    standardGrpc: standard || (address !== '' && portOf(address) === 0 ? address : ''),
  }
}

export interface PortFinder {
  /** True if something outside this node has the address. */
  isTaken(address: string): Promise<boolean>
  anyFree(): Promise<number>
}

/** @param reserved  the addresses of other stores, which may be down now */
export const portFinder = (reserved: readonly string[] = []): PortFinder => ({
  anyFree: async () => (await loopbackPorts([0]))[0]!,
  isTaken: address =>
    reserved.includes(address)
      ? Promise.resolve(true)
      : new Promise(resolve => {
          const server = createServer(socket => {
            socket.destroy()
          })
          // The store reports any other error when it listens.
          server.on('error', error => {
            resolve(isCode(error, 'EADDRINUSE'))
          })
          server.listen(portOf(address), hostOf(address).replace(/^\[|\]$/g, ''), () => {
            server.close(() => {
              resolve(false)
            })
          })
        }),
})

/** @returns what remains of a listener when its series moves from `before` to `first`; '' if it needs a new port */
function kept(listener: string, before: string, first: string, count: number): string {
  if (listener === '' || first === before) return listener
  if (first === '') return ''
  const offset = portOf(listener) - portOf(first)
  // Keep a port that is still within the series. A store that took a sibling's port would be refused by PD, which still knows the sibling
  // there.
  const keepsPort = portOf(first) === portOf(before) || portOf(first) === 0 || (offset >= 0 && offset < count)
  return keepsPort ? `${hostOf(first)}:${portOf(listener)}` : ''
}

/** With port 0 the node keeps its recorded port, for as long as that is free. */
async function nodeStatusAddress(status: string, recorded: string, finder: PortFinder): Promise<string> {
  if (status === '' || portOf(status) !== 0) return status
  const earlier = `${hostOf(status)}:${portOf(recorded)}`
  return recorded === '' || (await finder.isTaken(earlier)) ? `${hostOf(status)}:${await finder.anyFree()}` : earlier
}

/**
 * Clears those of a store's listeners that are taken and whose port the node has chosen: its status port, which no flag sets, and any
 * with port 0 in the configuration.
 * @returns undefined if there is none, or if a port that the operator has chosen is taken too
 */
export async function withoutTakenPorts(
  { listeners }: StoreRecord,
  bases: Bases,
  finder: PortFinder,
): Promise<Listeners | undefined> {
  const firsts = firstsOf(bases)
  let cleared: Listeners | undefined
  for (const series of allSeries) {
    if (listeners[series] === '' || !(await finder.isTaken(listeners[series]))) continue
    if (series !== 'status' && portOf(firsts[series]) !== 0) return undefined
    cleared = { ...(cleared ?? listeners), [series]: '' }
  }
  return cleared
}

/** Fails the first start before any store has registered. @throws StartupError('addressInUse') */
export async function refuseTakenPorts(stores: readonly StoreRecord[], finder: PortFinder): Promise<void> {
  const flags = { address: '--addr', grpc: '--grpc-addr', standardGrpc: '--standard-grpc-addr' }
  for (const [series, flag] of Object.entries(flags) as [Series, string][]) {
    for (const { listeners } of stores) {
      if (listeners[series] === '' || !(await finder.isTaken(listeners[series]))) continue
      throw new StartupError(
        'addressInUse',
        `${listeners[series]} is in use. This node needs a free port for each of its ${stores.length} stores, from that of ` +
          `${flag} on: choose another ${flag} (port 0: any free ones)`,
      )
    }
  }
}

/**
 * Gives the node and each store the addresses that they lack under `bases`.
 * @param isGrowing  new stores skip ports that are taken. Otherwise a taken store port is the operator's mistake, and is reported later.
 * @param isListening  the node has opened its status port, which therefore stays
 * @throws StartupError('config')
 */
export async function assignAddresses(
  record: NodeRecord,
  bases: Bases,
  finder: PortFinder,
  isGrowing = false,
  isListening = isGrowing,
): Promise<NodeRecord> {
  const before = firstsOf(record.bases)
  const firsts = firstsOf(bases)
  const statusAddress = isListening
    ? record.statusAddress
    : await nodeStatusAddress(bases[statusAddr]!, record.statusAddress, finder)
  if (portOf(statusAddress) === portOf(firsts.address) && statusAddress !== '') {
    throw new StartupError('config', `${statusAddr} and ${addr} both have port ${portOf(statusAddress)}`)
  }
  const used = new Set([portOf(statusAddress)])
  const listeners = record.stores.map(store => ({ ...store.listeners }))
  for (const series of allSeries) {
    for (const own of listeners) {
      const address = kept(own[series], before[series], firsts[series], listeners.length)
      own[series] = address === '' || used.has(portOf(address)) ? '' : address
      used.add(portOf(address))
    }
  }
  for (const series of allSeries.filter(one => firsts[one] !== '')) {
    const host = hostOf(firsts[series])
    const first = portOf(firsts[series])
    const skipsTaken = isGrowing || series === 'status'
    for (const own of listeners.filter(one => one[series] === '')) {
      let port = first || (await finder.anyFree())
      while (port <= portMax && (used.has(port) || (skipsTaken && (await finder.isTaken(`${host}:${port}`))))) port++
      if (port > portMax) {
        throw new StartupError(
          'config',
          `this node needs a port from ${first} on, and the highest is ${portMax}: choose a lower --addr`,
        )
      }
      used.add(port)
      own[series] = `${host}:${port}`
    }
  }
  return {
    ...record,
    bases,
    statusAddress,
    stores: record.stores.map((store, at) => ({ ...store, listeners: listeners[at]! })),
  }
}

/** Advertised ports keep their distance from the ports that the stores listen on, as behind a port mapping. */
function shifted(advertised: string, base: string, port: number): string {
  return advertised && `${hostOf(advertised)}:${portOf(base) === 0 ? port : port + portOf(advertised) - portOf(base)}`
}

/** One store's address settings. */
export function addressValues(
  { listeners: { address, status, grpc, standardGrpc } }: StoreRecord,
  bases: Bases,
): Record<string, string> {
  const text = (name: string): string => bases[`server.${name}`] ?? ''
  const advertised = text('advertise-addr')
  const advertisedStandard = text('advertise-standard-grpc-addr')
  const [standardBase, standardPort] =
    standardGrpc === ''
      ? [`:${plus(text('addr'), secondPortStep)}`, portOf(address) + secondPortStep]
      : [firstsOf(bases).standardGrpc, portOf(standardGrpc)]
  return {
    [addr]: address,
    [statusAddr]: status,
    [grpcAddr]: grpc,
    [standardAddr]: standardGrpc,
    'server.advertise-addr': shifted(advertised, text('addr'), portOf(address)),
    'server.advertise-status-addr': status && shifted(text('advertise-status-addr'), ':0', portOf(status)),
    'server.advertise-standard-grpc-addr': shifted(advertisedStandard, standardBase, standardPort),
  }
}

/** The address under which PD knows the store. */
export const advertisedAddress = (store: StoreRecord, bases: Bases): string =>
  addressValues(store, bases)['server.advertise-addr'] || store.listeners.address
