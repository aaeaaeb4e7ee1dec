/** A store is away while much is written and the leaders move, and then catches up under load. */
import { randomBytes } from 'node:crypto'
import type { StoreId } from '../../src/common/ids.js'
import { engineKeyOf, wireKeyOfText } from '../../src/rawkv/codec.js'
import type { NodeProcess } from '../../src/verify/process-cluster.js'
import type { PeerInfo } from '../../src/wire/messages.js'
import type { Bench } from '../harness/bench.js'
import { BenchError, type LoadFigures } from '../harness/figures.js'
import { dropPageCache } from '../harness/page-cache.js'
import { inParallel, loadWhile, pause } from '../harness/processes.js'
import { say } from '../harness/progress.js'
import { printSection } from '../harness/section.js'
import { sectionOf, type Measure } from '../harness/verdicts.js'
import { figureOf, KarstCluster, metricsOf } from '../systems/karst-cluster.js'
import { keyOf } from '../workloads/workloads.js'

const mebibyte = 1 << 20
/** Each write is a Raft entry of this many rows. */
const entryRows = 4
const lanes = 32
const loadInFlight = 16
const loadValueBytes = 100
const healthySecondsMin = 30
/** The store also misses this many bytes of overwrites of one row. A snapshot of that region is much cheaper than its log. */
const overwritten = { bytes: 48 * mebibyte, valueBytes: 64 << 10 }
/** A log of up to 32 MiB is always sent, so a smaller region counts with a quarter of that. */
const regionBytesMin = 8 * mebibyte
const catchUpMsMax = 1_200_000
const patient = { timeoutMs: 120_000, retryUndetermined: true }
const noise = randomBytes(2 * mebibyte)

/** The first write of each region is in place before the store stops. The others follow in turn, but for the hot share. */
interface Data {
  readonly regions: number
  readonly writes: number
  readonly valueBytes: number
  readonly hotShare: number
}

const valueOf = ({ valueBytes }: Data, row: number): Uint8Array =>
  noise.subarray((row * 7_919) % mebibyte).subarray(0, valueBytes)

async function write(cluster: KarstCluster, data: Data, from: number, to: number): Promise<void> {
  await inParallel(to - from, lanes, async offset => {
    const at = from + offset
    const isHot = at >= data.regions && (at * 0.618_034) % 1 < data.hotShare
    const rows = Array.from({ length: entryRows }, (_, next) => at * entryRows + next)
    const pairs = rows.map(row => ({
      key: `${keyOf(isHot ? 0 : at % data.regions)}/${row}`,
      value: valueOf(data, row),
    }))
    await cluster.client.raw.batchPut(pairs, patient)
  })
}

async function prepare(cluster: KarstCluster, data: Data): Promise<void> {
  await cluster.dealLeadersOnce(await cluster.splitInto(data.regions), 'raw', lanes)
  await write(cluster, data, 0, data.regions)
}

/** @param choose  the new leader's store, given the present one */
async function moveLeaders(cluster: KarstCluster, choose: (now: number) => StoreId): Promise<void> {
  const replicas = await cluster.replicasOn(cluster.processes.stores[0]!)
  const first = engineKeyOf(wireKeyOfText(cluster.keyspace, keyOf(0)))
  await inParallel(replicas.length, 2 * lanes, async at => {
    const { startKey } = replicas[at]!.region
    const key = startKey.length === 0 ? first : startKey
    const to = choose((await cluster.routeOf(key)).storeId)
    await cluster.moveLeader(key, () => to)
  })
}

/** Gets and puts in equal shares over all regions. */
function underLoad(
  { client: { raw } }: KarstCluster,
  { regions }: Data,
  work: () => Promise<void>,
  leadIn?: () => Promise<void>,
): Promise<LoadFigures> {
  const request = (): Promise<unknown> => {
    const key = keyOf(Math.floor(Math.random() * regions))
    return Math.random() < 0.5 ? raw.put(key, noise.subarray(0, loadValueBytes)) : raw.get(key)
  }
  return loadWhile(loadInFlight, request, work, leadIn)
}

async function loopDelayMs({ processes }: KarstCluster): Promise<number> {
  const senders = processes.stores.slice(0, 2)
  return (
    1_000 *
    Math.max(
      ...(await Promise.all(
        senders.map(node => metricsOf(node).then(page => page('event_loop_delay_seconds', 'quantile="1"'))),
      )),
    )
  )
}

/** Waits until the delays that the writes have caused have left the metric's two windows. A scrape starts a new window. */
async function forgetLoopDelays(cluster: KarstCluster): Promise<void> {
  for (let window = 0; window < 2; window++) {
    await loopDelayMs(cluster)
    await pause(10_100)
  }
  await loopDelayMs(cluster)
}

const lastOf = (replicas: readonly PeerInfo[]): PeerInfo => replicas.find(({ region }) => region.endKey.length === 0)!

/**
 * Waits until the store has applied all that was committed in `before`.
 * @returns the longest event-loop delay of the other stores meanwhile, in ms. Their metric covers the last 10 to 20 s.
 */
async function catchUp(cluster: KarstCluster, node: NodeProcess, before: readonly PeerInfo[]): Promise<number> {
  let delayMs = 0
  for (const untilMs = performance.now() + catchUpMsMax; performance.now() < untilMs; await pause(1_000)) {
    const applied = new Map((await cluster.replicasOn(node)).map(peer => [peer.region.regionId, peer.applied]))
    delayMs = Math.max(delayMs, await loopDelayMs(cluster))
    if (before.every(({ region, committed }) => (applied.get(region.regionId) ?? 0) >= committed)) return delayMs
  }
  throw new BenchError(`the store has not caught up within ${catchUpMsMax / 1_000} s`)
}

/** @throws BenchError unless each written row is read back */
async function audit({ connection }: KarstCluster, data: Data): Promise<void> {
  let count = 0
  for await (const { key, value } of connection.client.raw.scan()) {
    const name = Buffer.from(key).toString()
    const row = /\/(\d+)$/.exec(name)?.[1]
    if (row === undefined) continue
    if (Buffer.compare(value, valueOf(data, Number(row))) !== 0) throw new BenchError(`the row ${name} has changed`)
    count++
  }
  if (count !== data.writes * entryRows) throw new BenchError(`${count} of ${data.writes * entryRows} rows are left`)
}

const mibText = (bytes: number): string => `${Math.round(bytes / mebibyte)} MiB`

export const runReboot =
  ({ hotShare, isCold }: { readonly hotShare: number; readonly isCold: boolean }) =>
  async (bench: Bench): Promise<void> => {
    const { options } = bench
    const { regions, valueBytes } = options
    const missedWrites = Math.ceil((options.mib * mebibyte) / (entryRows * valueBytes))
    const data = { regions, valueBytes, hotShare, writes: regions + missedWrites }
    const cluster = await KarstCluster.start(bench)
    const { processes } = cluster
    const away = processes.stores[2]!
    const idOf = async (at: number): Promise<StoreId> => (await cluster.storeOf(processes.stores[at]!)).storeId
    const one = await idOf(0)
    const other = await idOf(1)
    const awayId = await idOf(2)
    const steady = () => underLoad(cluster, data, () => pause(1_000 * Math.max(healthySecondsMin, options.seconds)))
    await prepare(cluster, data)
    await underLoad(cluster, data, () => pause(1_000 * options.seconds))
    const before = await steady()
    say(`${before.perSecond.toFixed(0)} calls a second with three stores`)

    const { lastIndex } = lastOf(await cluster.replicasOn(away))
    await processes.stop(away, 30_000)
    await inParallel(overwritten.bytes / overwritten.valueBytes, lanes, async () => {
      await cluster.client.raw.put(
        `${keyOf(regions - 1)}/overwritten`,
        noise.subarray(0, overwritten.valueBytes),
        patient,
      )
    })
    const movedAt = regions + Math.floor(0.75 * missedWrites)
    await write(cluster, data, regions, movedAt)
    await moveLeaders(cluster, now => (now === one ? other : one))
    await write(cluster, data, movedAt, data.writes)
    const missed = await cluster.replicasOn(processes.stores[0]!)
    say(`${options.mib} MiB are written, and the leaders have moved`)
    await forgetLoopDelays(cluster)
    const logsOfLast = await Promise.all(
      processes.stores.slice(0, 2).map(async node => lastOf(await cluster.replicasOn(node))),
    )
    const isReplayed = logsOfLast.some(({ firstIndex }) => firstIndex <= lastIndex + 1)
    if (isCold) for (const { dataDir } of processes.stores.slice(0, 2)) dropPageCache(dataDir, '.seg')

    let delayMs = 0
    const during = await underLoad(
      cluster,
      data,
      async () => {
        delayMs = await catchUp(cluster, away, missed)
      },
      () => cluster.relaunch(away),
    )
    const snapshots = await figureOf(away, 'snapshots_received_total')
    const receivedBytes = await figureOf(away, 'transport_received_bytes_total')
    if (receivedBytes === 0) throw new BenchError('the store does not report the bytes that it has received')
    const sentBytes = await cluster.sumOf('raft_catch_up_bytes_total')
    const turns = await Promise.all(processes.stores.map(node => figureOf(node, 'event_loop_turn_cpu_max_seconds')))
    const after = await steady()
    say(`caught up in ${during.seconds.toFixed(0)} s, with ${snapshots} snapshots and ${mibText(receivedBytes)}`)
    say(`${during.perSecond.toFixed(0)} calls a second meanwhile, and ${after.perSecond.toFixed(0)} afterwards`)

    await cluster.schedule('pause', 'all')
    await moveLeaders(cluster, () => awayId)
    await audit(cluster, data)

    const ratio = (name: string, value: number, required: number, note: string): Measure => ({
      name,
      unit: '×',
      rounds: [value],
      required,
      note,
    })
    const healthyRate = (before.perSecond + after.perSecond) / 2
    const rates = `${during.perSecond.toFixed(0)} a second for ${during.seconds.toFixed(0)} s, against ${healthyRate.toFixed(0)}`
    const sentNote = `${mibText(receivedBytes)} with the load on that store: ${mibText(sentBytes)} of old entries, and ${snapshots} snapshots`
    // Only the last region has overwrites. The log of any other is no larger than its rows.
    const lastBytes = ((1 - hotShare) * options.mib * mebibyte) / regions
    const lastSentBytes = lastBytes + (isReplayed ? overwritten.bytes : overwritten.valueBytes)
    const turnsMs = turns.map(seconds => Math.round(1_000 * seconds)).join(', ')
    const turnsNote = `on the senders, with waits for a core; the most CPU time of each store's iterations: ${turnsMs} ms`
    const measures: Measure[] = [
      ratio('bytes received ÷ missed', receivedBytes / (options.mib * mebibyte), 1.2, sentNote),
      ratio(
        'bytes for the overwritten region ÷ its size',
        lastSentBytes / Math.max(regionBytesMin, lastBytes),
        4,
        `${isReplayed ? 'its log was kept' : 'a snapshot'}; a region counts with ${mibText(regionBytesMin)} or more`,
      ),
      { name: 'longest event-loop delay', unit: 'ms', rounds: [delayMs], required: 100, note: turnsNote },
      { ...ratio('calls while it catches up ÷ healthy', during.perSecond / healthyRate, 0.5, rates), isRate: true },
      ratio('failed calls', during.failed, 0, during.firstError ?? 'none'),
    ]
    const section = sectionOf(measures)
    const verified = `all ${data.writes * entryRows} rows were read back from the store that was away`
    printSection(bench, { ...section, notes: [...section.notes, verified] })
  }
